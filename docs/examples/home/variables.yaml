variables:
  domain: home.arpa
  ann_password: change-me
  ben_password: change-me
  database_password: change-me

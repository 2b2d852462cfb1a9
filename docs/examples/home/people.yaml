# Who lives here. Each has a password of their own for the web page and the command line.
sys/auth/userpass:
  type: userpass
  config: {listing_visibility: unauth}

auth/userpass/users/ann:
  password: ${ann_password}
  token_ttl: 12h
auth/userpass/users/ben:
  password: ${ben_password}
  token_ttl: 12h

identity/entity/name/ann:
identity/entity/name/ben:
identity/entity-alias:
  - name: ann
    canonical_id: ${identity/entity/name/ann.id}
    mount_accessor: ${sys/auth/userpass.accessor}
  - name: ben
    canonical_id: ${identity/entity/name/ben.id}
    mount_accessor: ${sys/auth/userpass.accessor}

identity/group/name/family:
  policies: [family]
  member_entity_ids: ["${identity/entity/name/ann.id}", "${identity/entity/name/ben.id}"]
identity/group/name/admins:
  policies: [home-admin]
  member_entity_ids: ["${identity/entity/name/ann.id}"]

sys/policies/acl/family:
  policy: "@policies/family.hcl"
sys/policies/acl/home-admin: # "caveau setup" has its own policy named admin
  policy: "@policies/home-admin.hcl"

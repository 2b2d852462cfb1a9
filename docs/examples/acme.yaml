# Traefik and others get certificates by ACME. This needs home/, and a server with a public address.
pki/config/acme:
  enabled: true
  allowed_roles: [home]

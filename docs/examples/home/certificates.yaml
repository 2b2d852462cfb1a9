# An authority for the names below ${domain}. A server from "caveau setup" keeps its CA, which gets this name.
sys/mounts/pki:
  type: pki
  config: {max_lease_ttl: 87600h}
pki/root/generate/internal:
  common_name: Home CA
  issuer_name: home
  key_type: ec
  ttl: 87600h
pki/roles/home:
  allowed_domains: ${domain}
  allow_subdomains: true
  key_type: any
  ttl: 720h
  max_ttl: 2160h

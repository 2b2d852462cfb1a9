# The documentation site. Build it with scripts/docs.
site_name: Caveau
site_description: A self-hosted secrets server that implements the HashiCorp Vault HTTP API
site_dir: dist/site
hooks: [scripts/site_hooks.py]
exclude_docs: commit-latency/index.html
not_in_nav: /design.md # only a link to the page's new place

strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false # the default fonts are loaded from Google
  icon:
    logo: material/safe
  features: [content.code.copy, navigation.footer, navigation.tabs, navigation.tabs.sticky, search.highlight]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: teal }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: teal }
extra_css: [assets/site.css]
extra:
  polyfills: [assets/iframe-worker.js] # without a local copy, the offline plugin loads it from unpkg.com

plugins:
  - search:
      separator: '[\s\-,:;!?=\[\]()"`/]+|\.(?!\d)|&[lg]t;'
  - offline

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } } # the same anchors as on GitHub

# scripts/site_hooks.py adds overview.md, security.md, contributing.md and benchmarks.md from outside docs/, and fills
# the empty sections with generated pages.
nav:
  - Install:
      - Contents: README.md
      - Overview and quick start: overview.md
      - installation.md
      - home.md
      - docker.md
      - helm.md
      - server.md
      - moving.md
  - Use secrets:
      - web.md
      - cli.md
      - kv.md
      - services.md
      - sync.md
      - exec.md
      - certificates.md
      - machines.md
      - kubernetes.md
      - agent.md
      - sops.md
  - Keep it running:
      - troubleshooting.md
      - backup.md
      - upgrading.md
      - changelog.md
      - repair.md
      - theft.md
      - helm-recovery.md
      - telemetry.md
      - audit.md
      - audit-report.md
      - leaving.md
  - Users and access:
      - users.md
      - grants.md
      - policies.md
      - oidc.md
      - forward-auth.md
      - login-listener.md
      - credentials.md
      - tokens.md
      - leases.md
      - identity.md
      - approvals.md
      - namespaces.md
      - Auth methods:
          - logins.md
          - login-mfa.md
          - sso.md
          - ldap.md
          - clouds.md
          - ci.md
  - Secrets engines:
      - Built in:
          - transit.md
          - pki.md
          - acme.md
          - databases.md
          - database-plugins.md
          - ssh.md
          - totp.md
          - aws.md
          - azure.md
          - gcp.md
          - kubernetes-secrets.md
          - consul.md
          - rabbitmq.md
          - external-keys.md
      - Extensions:
          - vault-plugins.md
          - plugins.md
          - events.md
  - Larger installations:
      - seal.md
      - seal-keepers.md
      - cluster.md
      - postgresql-cluster.md
      - storage.md
      - apply.md
      - limits.md
      - login-proxy.md
  - Test an application:
      - testing.md
  - Study Raft:
      - raft.md
      - experiments.md
      - break-raft.md
      - experiment-examples.md
      - commit-latency.md
      - failover-time.md
  - Reference:
      - glossary.md
      - reference.md
      - CLI reference: []
      - API reference: []
      - configuration.md
      - seal-settings.md
      - event-types.md
      - experiment-language.md
      - compatibility.md
      - Security model: security.md
      - advisories.md
      - benchmarks.md
      - Details:
          - details/installation.md
          - details/home.md
          - details/helm.md
          - details/server.md
          - details/migration.md
          - details/web.md
          - details/sync.md
          - details/agent.md
          - details/kubernetes.md
          - details/snapshots.md
          - details/repair.md
          - details/monitoring.md
          - details/revocation.md
          - details/policies.md
          - details/oidc.md
          - details/clouds.md
          - details/certificates.md
          - details/databases.md
          - details/seal.md
          - details/cluster.md
          - details/postgresql.md
          - details/apply.md
          - details/testing.md
          - details/differences.md
      - Appendices: []
  - Development:
      - contributing.md
      - development/design.md
      - development/internals.md
      - development/raft-storage.md
      - development/maintaining.md

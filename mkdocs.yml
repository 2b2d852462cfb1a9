# The documentation site. Build it with scripts/docs.
site_name: Caveau
site_description: A self-hosted secrets server that implements the HashiCorp Vault HTTP API
site_dir: dist/site
hooks: [scripts/site_hooks.py]
exclude_docs: commit-latency/index.html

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
  - Getting started:
      - Contents: README.md
      - Overview and quick start: overview.md
      - installation.md
      - home.md
      - services.md
      - certificates.md
      - sync.md
      - server.md
      - login-proxy.md
      - login-listener.md
      - web.md
      - cli.md
      - moving.md
  - Guides:
      - Secrets engines:
          - kv.md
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
      - Authentication:
          - logins.md
          - machines.md
          - users.md
          - login-mfa.md
          - sso.md
          - ldap.md
          - kubernetes.md
          - clouds.md
          - ci.md
          - oidc.md
          - forward-auth.md
      - Users and access:
          - credentials.md
          - grants.md
          - approvals.md
      - Applications:
          - agent.md
          - events.md
          - sops.md
          - testing.md
      - Plugins:
          - vault-plugins.md
          - plugins.md
  - Concepts:
      - seal.md
      - tokens.md
      - leases.md
      - policies.md
      - identity.md
      - namespaces.md
      - Security model: security.md
      - development/design.md
      - raft.md
      - commit-latency.md
      - experiments.md
      - break-raft.md
      - experiment-examples.md
      - experiment-language.md
      - failover-time.md
  - Reference:
      - glossary.md
      - reference.md
      - CLI reference: []
      - API reference: []
      - configuration.md
      - server-reference.md
      - backup-reference.md
      - compatibility.md
      - advisories.md
      - benchmarks.md
      - contributing.md
      - development/maintaining.md
      - development/internals.md
      - Appendices: []
  - Operations:
      - troubleshooting.md
      - upgrading.md
      - changelog.md
      - backup.md
      - repair.md
      - cluster.md
      - postgresql-cluster.md
      - helm.md
      - storage.md
      - seal-keepers.md
      - apply.md
      - audit.md
      - audit-report.md
      - telemetry.md
      - limits.md
      - theft.md
      - leaving.md

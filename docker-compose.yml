# A single node with automatic initialization and auto-unseal: docker compose up -d
# Log in as admin, for example at http://127.0.0.1:8200/, with the password that this command prints:
#   docker compose exec caveau cat /run/caveau/admin.password
# For notifications, set CAVEAU_NOTIFY_URLS in a file named .env: see docs/docker.md, "Get notified of problems".
#
# Or a cluster of three nodes (docs/cluster.md): docker compose --profile cluster up -d node1 node2 node3
# Initialize it once with "docker compose exec node1 caveau operator init". Then unseal each node with three key shares:
# "docker compose exec node1 caveau operator unseal". A node that restarts later is unsealed by its peers.
#
# Or three servers on PostgreSQL (docs/postgresql-cluster.md), with auto-unseal:
#   docker compose --profile postgresql up -d server1 server2 server3
# Initialize them once with "docker compose exec server1 caveau operator init".
x-caveau: &caveau
  # Only one service of each profile builds the image, because concurrent builds of one tag can fail.
  image: caveau
  pull_policy: never
  restart: unless-stopped
  init: true
  user: "65532:65532"
  read_only: true
  tmpfs:
    - /tmp:mode=1777,size=16m
  # "caveau login" saves its token here instead of on the data volume.
  environment: &home
    HOME: /tmp
    CAVEAU_NOTIFY_URLS: ${CAVEAU_NOTIFY_URLS:-}
    CAVEAU_HEARTBEAT_URL: ${CAVEAU_HEARTBEAT_URL:-}
  cap_drop: [ALL]
  security_opt:
    - no-new-privileges:true
  ulimits:
    core: 0
    # On a host with swap, the server locks its memory. If Docker may not lift this limit, see docs/docker.md.
    memlock: ${CAVEAU_MEMLOCK:--1}
    nofile: 65536
  stop_grace_period: 30s

services:
  # Creates the unseal key, the recovery key and the first user's password, once. Keep their volume out of data
  # backups, because anyone who has both can read every secret. Only a new server adopts a recovery key, so none is
  # added to the keys of an existing one.
  keys: &setup
    image: caveau
    pull_policy: never
    restart: "no"
    user: "65532:65532"
    entrypoint: [/bin/sh, -ec]
    command:
      - |
        umask 077
        random() { od -An -N32 -tx1 /dev/urandom | tr -d ' \n'; }
        test -e unseal.key || test -e admin.password || { head -c 32 /dev/urandom | base64 >new; mv new recovery.key; }
        # Unlike mv, ln cannot replace a key that server-keys has just created.
        test -s unseal.key || { key=$$(mktemp -p .); random >$$key; sync; ln $$key unseal.key || test -s unseal.key; rm $$key; }
        test -s admin.password || { random >new; mv new admin.password; }
        sync
    volumes:
      - keys:/var/lib/caveau
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    security_opt:
      - no-new-privileges:true

  caveau:
    <<: *caveau
    build: .
    depends_on:
      keys:
        condition: service_completed_successfully
    ports:
      - "127.0.0.1:8200:8200"
    volumes:
      - data:/var/lib/caveau
      - keys:/run/caveau:ro
      - ./docker/caveau.hcl:/etc/caveau/caveau.hcl:ro

  node1:
    <<: *caveau
    build: .
    profiles: [cluster]
    environment:
      <<: *home
      VAULT_RAFT_NODE_ID: node1
      VAULT_API_ADDR: http://node1:8200
      VAULT_CLUSTER_ADDR: https://node1:8201
    networks:
      default:
        aliases: [caveau-cluster]
    ports:
      - "127.0.0.1:8210:8200"
    volumes:
      - node1:/var/lib/caveau
      - ./docker/cluster.hcl:/etc/caveau/caveau.hcl:ro

  node2:
    <<: *caveau
    profiles: [cluster]
    environment:
      <<: *home
      VAULT_RAFT_NODE_ID: node2
      VAULT_API_ADDR: http://node2:8200
      VAULT_CLUSTER_ADDR: https://node2:8201
    networks:
      default:
        aliases: [caveau-cluster]
    ports:
      - "127.0.0.1:8220:8200"
    volumes:
      - node2:/var/lib/caveau
      - ./docker/cluster.hcl:/etc/caveau/caveau.hcl:ro

  node3:
    <<: *caveau
    profiles: [cluster]
    environment:
      <<: *home
      VAULT_RAFT_NODE_ID: node3
      VAULT_API_ADDR: http://node3:8200
      VAULT_CLUSTER_ADDR: https://node3:8201
    networks:
      default:
        aliases: [caveau-cluster]
    ports:
      - "127.0.0.1:8230:8200"
    volumes:
      - node3:/var/lib/caveau
      - ./docker/cluster.hcl:/etc/caveau/caveau.hcl:ro

  # Creates only the unseal key, because "operator init" prints the recovery keys of these servers.
  server-keys:
    <<: *setup
    build: .
    profiles: [postgresql]
    command:
      - |
        umask 077
        random() { od -An -N32 -tx1 /dev/urandom | tr -d ' \n'; }
        test -s unseal.key || { key=$$(mktemp -p .); random >$$key; sync; ln $$key unseal.key || test -s unseal.key; rm $$key; }
        sync

  # Creates the database's password, once. PostgreSQL reads the file "password", and the servers read "pgpass".
  postgres-password:
    <<: *setup
    profiles: [postgresql]
    command:
      - |
        umask 077
        test -s password || { od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >new; mv new password; }
        { printf 'postgres:5432:caveau:caveau:'; cat password; } >new
        mv new pgpass
        sync
    volumes:
      - postgres-password:/var/lib/caveau

  # One database server, without a replica. While it is down, the cluster is unavailable.
  postgres:
    image: postgres:17
    profiles: [postgresql]
    restart: unless-stopped
    depends_on:
      postgres-password:
        condition: service_completed_successfully
    environment:
      POSTGRES_USER: caveau
      POSTGRES_DB: caveau
      POSTGRES_PASSWORD_FILE: /run/postgres/password
    volumes:
      - postgres:/var/lib/postgresql/data
      - postgres-password:/run/postgres:ro
    security_opt:
      - no-new-privileges:true

  server1: &postgresql-server
    <<: *caveau
    profiles: [postgresql]
    depends_on:
      server-keys:
        condition: service_completed_successfully
      postgres:
        condition: service_started # A server waits until the database accepts connections.
    environment:
      <<: *home
      TMPDIR: /var/lib/caveau # This volume holds only temporary files and the undo snapshots of restores.
      VAULT_API_ADDR: http://server1:8200
      VAULT_CLUSTER_ADDR: https://server1:8201
    ports:
      - "127.0.0.1:8240:8200"
    volumes:
      - server1:/var/lib/caveau
      - keys:/run/caveau:ro
      - postgres-password:/run/postgres:ro
      - ./docker/postgresql.hcl:/etc/caveau/caveau.hcl:ro

  server2:
    <<: *postgresql-server
    environment:
      <<: *home
      TMPDIR: /var/lib/caveau
      VAULT_API_ADDR: http://server2:8200
      VAULT_CLUSTER_ADDR: https://server2:8201
    ports:
      - "127.0.0.1:8250:8200"
    volumes:
      - server2:/var/lib/caveau
      - keys:/run/caveau:ro
      - postgres-password:/run/postgres:ro
      - ./docker/postgresql.hcl:/etc/caveau/caveau.hcl:ro

  server3:
    <<: *postgresql-server
    environment:
      <<: *home
      TMPDIR: /var/lib/caveau
      VAULT_API_ADDR: http://server3:8200
      VAULT_CLUSTER_ADDR: https://server3:8201
    ports:
      - "127.0.0.1:8260:8200"
    volumes:
      - server3:/var/lib/caveau
      - keys:/run/caveau:ro
      - postgres-password:/run/postgres:ro
      - ./docker/postgresql.hcl:/etc/caveau/caveau.hcl:ro

volumes:
  data:
  keys:
  node1:
  node2:
  node3:
  postgres:
  postgres-password:
  server1:
  server2:
  server3:

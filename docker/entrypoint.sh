#!/bin/sh
# Runs a command in the container. Commands, variables and directories match the Vault and OpenBao images, so that
# migrating only requires changing the image name.
set -eu

own=/var/lib/caveau
configs=${VAULT_CONFIG_DIR:-${BAO_CONFIG_DIR:-/vault/config /openbao/config}}
local_config=${VAULT_LOCAL_CONFIG:-${BAO_LOCAL_CONFIG:-}}

# For root, test -w does not detect a read-only file system or missing capabilities.
is_writable() {
    probe=$(mktemp -p "$1" 2>/dev/null) && rm "$probe"
}

# VAULT_LOCAL_CONFIG holds the contents of an additional configuration file.
write_local_config() {
    [ -n "$local_config" ] || return 0
    folder=${configs%% *}
    is_writable "$folder" || folder=$(mktemp -d)
    (umask 077 && printf '%s' "$local_config" >"$folder/local.json")
    [ "$(id -u)" != 0 ] || chown 65532:65532 "$folder" "$folder/local.json" || :
    case " $configs " in
        *" $folder "*) ;;
        *) configs="$configs $folder" ;;
    esac
}

# Adds a -config flag for each directory that contains configuration files.
with_configs() {
    for folder in /etc/caveau $configs; do
        for file in "$folder"/*.hcl "$folder"/*.json; do
            if [ -f "$file" ]; then
                flags="$flags -config=$folder"
                break
            fi
        done
    done
}

# A dev server in place of one whose configuration is missing would accept writes, and lose them when it stops.
refuse_to_hide_a_store() {
    store=$(find "$own/" /vault/file/ /vault/data/ /openbao/file/ -maxdepth 3 -type f \
        \( -name '*.sqlite3' -o -name '*.sqlite' -o -name '*.db' -o -name '*.wal' \) 2>/dev/null | head -n 1)
    [ -n "$store" ] || return 0
    echo "The volume has the data of a server ($store), but /etc/caveau has no configuration." \
        'Mount the configuration there, or use the command "server" if it is in /vault/config.' \
        'For a dev server, which keeps its data only in memory, use the command "server -dev".' >&2
    exit 1
}

# Prints the IP address of a network interface.
address_of() {
    /opt/caveau/bin/python -IS -c '
import fcntl, socket, struct, sys
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as opened:
    try:
        found = fcntl.ioctl(opened, 0x8915, struct.pack("256s", sys.argv[1].encode()[:15]))  # SIOCGIFADDR
    except OSError as error:
        sys.exit(f"The interface {sys.argv[1]} has no IP address: {error.strerror}")
print(socket.inet_ntoa(found[20:24]))' "$1"
}

# Runs the command without root privileges if possible, after changing the owner of the server's directories. The
# process keeps the name of the command, so that it can be found by that name.
as_server() {
    { [ "$(id -u)" = 0 ] && id caveau >/dev/null 2>&1; } || exec "$name" "$@"
    # Use the full path, because busybox has its own setpriv, which cannot change the user.
    drop="/usr/bin/setpriv --reuid=caveau --regid=caveau --clear-groups --inh-caps=-all --no-new-privs"
    if ! $drop true 2>/dev/null; then
        # Only a server that stores data needs the volume.
        case "$* " in "server "*"-dev "* | "server "*"-dev=true "*) exec "$name" "$@" ;; esac
        { [ "${1:-}" != server ] || is_writable "$own"; } && exec "$name" "$@"
        echo 'The container can neither switch users nor write to its volume. Run it with user "65532:65532".' >&2
        exit 1
    fi
    if [ -z "${SKIP_CHOWN:-}" ]; then
        for folder in "$own" /vault/* /openbao/*; do
            [ ! -d "$folder" ] || [ "$(stat -c %u "$folder")" = 65532 ] || chown -R 65532:65532 "$folder" ||
                echo "Failed to change the owner of $folder: the server may not be able to use it." >&2
        done
    fi
    export HOME=$own
    exec $drop "$name" "$@"
}

flags=
name=vault
if [ -n "${VAULT_REDIRECT_INTERFACE:-}" ]; then
    ip=$(address_of "$VAULT_REDIRECT_INTERFACE")
    export VAULT_API_ADDR="${VAULT_API_ADDR:-http://$ip:8200}"
fi
if [ -n "${VAULT_CLUSTER_INTERFACE:-}" ]; then
    ip=$(address_of "$VAULT_CLUSTER_INTERFACE")
    export VAULT_CLUSTER_ADDR="${VAULT_CLUSTER_ADDR:-https://$ip:8201}"
fi
case ${1:-} in
    "") # run the server configured in /etc/caveau, or else a dev server, as in Vault's image
        write_local_config
        with_configs
        case $flags in
            *" -config=/etc/caveau"*) ;;
            *)
                refuse_to_hide_a_store
                flags="-dev $flags"
                ;;
        esac
        set -- server
        ;;
    server)
        write_local_config
        with_configs
        ;;
    vault | bao | caveau | */vault | */bao | */caveau)
        name=${1##*/}
        shift
        as_server "$@"
        ;;
    -*) as_server "$@" ;;
    *)
        # A caveau subcommand takes precedence over a binary of the same name, such as login.
        caveau "$1" -h >/dev/null 2>&1 && as_server "$@"
        exec "$@"
        ;;
esac
shift
export VAULT_DEV_LISTEN_ADDRESS="${VAULT_DEV_LISTEN_ADDRESS:-${BAO_DEV_LISTEN_ADDRESS:-0.0.0.0:8200}}"
# shellcheck disable=SC2086 # a list of flags
as_server server $flags "$@"

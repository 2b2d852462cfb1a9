#!/bin/sh
# Usage: collect.sh DIRECTORY. Copies the files that the server needs from the build image to DIRECTORY. The build image
# is modified in the process.
#
# Package managers and the libraries' sources, debug information and tests take two thirds of the space. The shell and
# its utilities come from busybox, as in Vault's image. Tracebacks still show line numbers without the sources.
set -eu
target=$1
python=$(readlink -f /opt/caveau/bin/python)
standard=$("$python" -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
installed=$(echo /opt/caveau/lib/python3*/site-packages)

# Remove files that the server never uses.
(cd "$standard" && rm -rf config-* dist-packages ensurepip idlelib lib2to3 pydoc_data site-packages sitecustomize.py test \
    tkinter turtle.py turtledemo)
(cd "$installed" && rm -rf Crypto/SelfTest greenlet/tests netaddr/eui/*.txt netaddr/eui/*.idx)
for service in "$installed"/botocore/data/*/; do # botocore is only used to find credentials
    case $(basename "$service") in
        signin | sso | sso-oidc | sts) ;;
        *) rm -rf "$service" ;;
    esac
done
find "$standard" "$installed" -name '*.so*' -type f -exec strip --strip-unneeded {} +
"$python" -m compileall -q -b "$standard" "$installed"
find "$standard" "$installed" -name __pycache__ -prune -exec rm -rf {} +
find "$standard" "$installed" -regex '.*\.\(c\|cpp\|h\|hash\|pxd\|py\|pyi\|pyx\)' -type f \
    ! -path '*/kmip/version.py' ! -path "$installed/apprise/*" ! -path "$installed/caveau/*" -delete
# kmip reads its version from that file. Apprise finds its services by the names of their sources, and Caveau runs and
# packs some of its own. If a module has a source, Python looks for its bytecode only in __pycache__.
find "$installed/apprise" "$installed/caveau" -name '*.pyc' -delete
"$python" -m compileall -q --invalidation-mode unchecked-hash "$installed/apprise" "$installed/caveau"

# Preserve symlinks such as /lib -> /usr/lib.
mkdir -p "$target"
for folder in /bin /sbin /lib /lib64; do
    if [ -L "$folder" ]; then
        cp -a "$folder" "$target"
        mkdir -p "$target$(readlink -f "$folder")" # With --init, Docker mounts a file in /sbin.
    fi
done
take() { # preserves symlinks, and also copies their targets
    for file in "$@"; do
        place=$(readlink -f "$(dirname "$file")")
        mkdir -p "$target$place"
        cp -a "$file" "$target$place/"
        if [ -L "$file" ]; then
            take "$(cd "$place" && realpath -s "$(readlink "$file")")"
        fi
    done
}
take /opt/caveau /opt/caveau/bin/python "$standard" /bin/busybox /usr/bin/setpriv
take /etc/ssl /usr/lib/ssl /usr/share/ca-certificates /etc/nsswitch.conf /etc/protocols /etc/services /etc/os-release
libraries=$(find "$python" /usr/bin/setpriv "$standard" "$installed" -type f \( -name '*.so*' -o -perm /111 \) \
    -exec ldd {} + 2>/dev/null | grep -o ' */[^ :]* (' | tr -d ' (' | sort -u)
# glibc loads libgcc_s on demand, and a Go plugin that was built with cgo can need libresolv.
system=$(dirname "$(readlink -f /lib/*/libc.so.6)")
# shellcheck disable=SC2086 # a list
take $libraries "$system/libgcc_s.so.1" "$system/libresolv.so.2"
# The SQL Server driver converts text with glibc's character sets, which take 8 MB.
[ ! -d "$installed/mssql_python" ] || take /usr/lib/*/gconv
cp -a /etc/ld.so.conf /etc/ld.so.conf.d "$target/etc"
ldconfig -r "$target"
install -d -m 1777 "$target/tmp" "$target/var/tmp"
printf 'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/sbin/nologin\n' >"$target/etc/passwd"
printf 'root:x:0:\nnogroup:x:65534:\n' >"$target/etc/group"
for command in $(busybox --list); do
    [ -e "$target/usr/bin/$command" ] || ln -s busybox "$target/usr/bin/$command"
done

# Vulnerability scanners read the list of installed Debian packages from here.
mkdir -p "$target/var/lib/dpkg/status.d"
# shellcheck disable=SC2086
for package in $(readlink -f $libraries | xargs dpkg -S 2>/dev/null | cut -d: -f1 | sort -u) \
    busybox-static ca-certificates util-linux; do
    dpkg-query -s "$package" >"$target/var/lib/dpkg/status.d/$package"
done

# What docs/consul.md does besides the commands that it shows: servers that answer as Consul and Nomad do.

imitate() {
    python -m caveau.tests.support.acl_servers "$1" "$2" >"$1.log" 2>&1 &
    until curl -s "http://$2/" >/dev/null; do sleep 0.2; done
}

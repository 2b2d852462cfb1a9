# What docs/vault-plugins.md does besides the commands that it shows: a realm and a directory with the user ann.

. ldap.sh

home=$(getent passwd "$(id -u)" | cut -d : -f 6) # not that of the test, so that Go compiles each package only once
export GOPATH=$home/go GOCACHE=${GOCACHE:-$home/.cache/go-build}

start_kerberos() {
    export KRB5_CONFIG=$PWD/krb5.conf KRB5_KDC_PROFILE=$PWD/krb5.conf KRB5CCNAME=$PWD/tickets
    cat >krb5.conf <<END
[libdefaults]
default_realm = EXAMPLE.NET
dns_lookup_kdc = false
dns_canonicalize_hostname = false
rdns = false
[kdcdefaults]
kdc_listen = 127.0.0.1:8288
kdc_tcp_listen = 127.0.0.1:8288
[realms]
EXAMPLE.NET = {
    kdc = 127.0.0.1:8288
    database_name = $PWD/principals
    key_stash_file = $PWD/stash
    disable_pac = true
}
[domain_realm]
localhost = EXAMPLE.NET
END
    kdb5_util -P change-me create -s >kerberos.log
    kadmin.local addprinc -pw change-me ann >>kerberos.log
    kadmin.local addprinc -randkey HTTP/localhost >>kerberos.log
    kadmin.local ktadd -k service.keytab HTTP/localhost >>kerberos.log
    krb5kdc -n >>kerberos.log 2>&1 &
    ldapadd -x -H ldap://127.0.0.1:8289 -D cn=admin,dc=example,dc=net -w change-me >/dev/null <<END
dn: uid=ann,dc=example,dc=net
objectClass: account
uid: ann

dn: cn=developers,dc=example,dc=net
objectClass: groupOfNames
cn: developers
member: uid=ann,dc=example,dc=net
END
}

kinit() { echo change-me | command kinit "$@" | sed 's/ $//'; }

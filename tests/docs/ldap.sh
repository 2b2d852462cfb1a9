# What docs/ldap.md does besides the commands that it shows: a directory like that of the container.

start_directory() {
    mkdir data
    cat >slapd.conf <<END
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
modulepath /usr/lib/ldap
moduleload back_mdb
database config
rootpw config
rootdn cn=admin,cn=config
database mdb
suffix dc=example,dc=net
rootdn cn=admin,dc=example,dc=net
rootpw change-me
directory $PWD/data
access to attrs=userPassword by self write by anonymous auth by * none
access to * by self read by * none
END
    printf 'dn: dc=example,dc=net\nobjectClass: domain\n' >top.ldif
    slapd -T add -f slapd.conf -l top.ldif
    slapd -d 0 -f slapd.conf -h ldap://127.0.0.1:8289 >slapd.log 2>&1 &
    until ldapwhoami -x -H ldap://127.0.0.1:8289 >/dev/null 2>&1; do sleep 0.1; done
}

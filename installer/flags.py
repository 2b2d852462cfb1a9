"""The flags of ``caveau setup``."""

from ..cli.flags import Flag

FLAGS = (
    Flag("allow-incomplete", "bool", "With -restore, accept a snapshot that was taken of damaged storage."),
    Flag(
        "backup-disk",
        "string",
        "Also save a daily snapshot on the disk or USB stick that is mounted at this directory, and verify the first "
        "one. With sudo, a disk that is not in /etc/fstab is from then on mounted whenever it is plugged in.",
        placeholder="directory",
    ),
    Flag(
        "delete-data", "bool", "With -undo, also delete all secrets, snapshots and key files, including the unseal key."
    ),
    Flag("dry-run", "bool", "Show what would be done, without changing anything."),
    Flag("heartbeat", "bool", "With -notify, also prompt for a heartbeat URL, which reveals a server that is down."),
    Flag(
        "lockdown",
        "bool",
        "Recover from a leaked unseal key or recovery key: replace both and the admin user's password, revoke every "
        "token, and list the secrets that you must replace yourself.",
    ),
    Flag(
        "login-listener",
        "bool",
        "With -proxy, add a listener for visitors from the internet, which serves only logins and each user's own "
        "account. Its port is two above the server's. -login-listener=false removes it.",
    ),
    Flag(
        "name",
        "strings",
        "Host name or IP address at which clients reach this machine. May be repeated. Defaults to the "
        "machine's host names and IP addresses.",
    ),
    Flag(
        "new-ca",
        "bool",
        "Revoke every CA of the mount pki/, turn off ACME there, and create a new CA for the domains and networks in "
        "the configuration file. Use this if the key of the CA has leaked, or with -new-name for a name in another "
        "domain. Devices must trust the new CA, and hosts must join again.",
    ),
    Flag(
        "new-config",
        "bool",
        "Write a new configuration file for the existing data, if the file is lost or damaged. The old file is kept "
        "under another name. Your own edits are not carried over.",
    ),
    Flag(
        "new-name",
        "string",
        "Change the public address of an existing server to this host name or IP address. The server's own "
        "certificate, the OIDC issuer, passkeys and links follow it. The command lists what you must update yourself.",
        placeholder="name",
    ),
    Flag(
        "new-password",
        "bool",
        "Reset the admin user's password. This flag also removes the admin user's MFA enrollment and "
        "revokes that user's tokens. Use this flag if nobody can log in.",
        sensitive=True,
    ),
    Flag(
        "notify",
        "bool",
        "Prompt for an Apprise URL, such as one for ntfy or e-mail, send a test message, and report the server's "
        "problems there from now on. If CAVEAU_NOTIFY_URLS is set, as in a container, only send a test to its URLs.",
        sensitive=True,
    ),
    Flag(
        "port", "int", "Port on which the server listens. The default is 8200. It also uses the next one.", default=8200
    ),
    Flag("private-ca", "bool", "Return to a certificate from the server's own CA, after -proxy or -tls-cert-file."),
    Flag(
        "proxy",
        "string",
        "Run behind a reverse proxy on this machine that terminates TLS at this URL, such as "
        "https://caveau.example.com. The server then listens only on 127.0.0.1, and trusts X-Forwarded-For.",
        placeholder="url",
    ),
    Flag(
        "proxy-container",
        "string",
        "With -proxy, the fixed address of a proxy in a Docker bridge network, with the network's prefix length, such "
        "as 172.30.0.2/24. The server also listens on the network's first address, for that container only. The "
        "network need not exist yet. An empty value removes this listener.",
        placeholder="address",
    ),
    Flag(
        "restore",
        "string",
        'Restore the server from this snapshot file. The command prompts for the unseal key that "caveau '
        'setup" printed for the original server (the auto-unseal key, not the recovery key). '
        "If this machine already has a server, the command replaces its data only if that data is damaged.",
        placeholder="file",
    ),
    Flag(
        "save",
        "string",
        "Write the generated admin password, recovery key and unseal key to this file instead of "
        "printing them. Only you can read the file.",
        placeholder="file",
    ),
    Flag(
        "sync-certificate",
        "bool",
        "Only update the system service's copy of -tls-cert-file. systemd runs this after each renewal.",
    ),
    Flag(
        "tls-cert-file",
        "string",
        "Serve this PEM certificate chain, which a tool such as lego or certbot renews, instead of a certificate from "
        "the server's own CA. The server takes its host name from it, and loads renewals without a restart.",
        placeholder="file",
    ),
    Flag("tls-key-file", "string", "Private key of -tls-cert-file.", placeholder="file"),
    Flag(
        "undo",
        "bool",
        "Remove the systemd service and the installed copy of Caveau. The server's data, configuration "
        "and unseal key are kept.",
    ),
    Flag("yes", "bool", "Do not prompt for confirmation."),
)

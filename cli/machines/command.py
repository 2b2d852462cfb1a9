"""``machine``: adds, lists and removes the hosts that read secrets."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ...common import durations
from ...common.text import printable
from .. import terminal
from ..command import ONE, Command, Group, Lazy
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..http import transport
from ..http.client import APIError, ClientError
from ..identity_output import (
    EXIT_INCOMPLETE,
    client_without_wrapping,
    extract_data,
    is_local,
    link_base,
    print_removal,
    report_sections,
)
from ..invocation import Invocation
from .join import JOIN, is_unprotected, sync_advice
from .manifests import SERVER_ADDRESS, UNIQUE_NAMES, print_manifests

_PATH = "identity/machine"
_HOST_MOUNT = {"mount": "approle"}


def add(run: Invocation) -> int:
    name, paths = run.args[0], run.flags.get_strings("read")
    access: dict[str, Any] = {"grants": dict.fromkeys(paths, "reader"), "policies": run.flags.get_strings("policy")}
    access |= _certificate_fields(run)
    if account := run.flags.get_string("service-account"):
        return _add_service_account(run, access | {"name": name, "service_account": account})
    with run.on_error(f"Error adding {name}"):
        body = _HOST_MOUNT | _mount_field(run) | _code_fields(run) | access | {"name": name}
        try:
            response = run.echoing_client.write(_PATH, body)
        except APIError as e:
            if e.status != 404 or not _supports_machines(run):
                raise
            # A new mount serves requests only after its commit, so the server cannot do this in the same request.
            run.client.write(f"sys/auth/{body['mount']}", {"type": "approle"})
            response = run.echoing_client.write(_PATH, body)
    code = extract_data(run, response)
    if not any(access.values()):
        terminal.warn(f"It cannot read anything yet. Run: caveau grant add -user=machine-{code['name']} PATH")
    secrets = _example_secrets(run, code["entity_id"], paths) if run.is_table else []
    names = access.get("certificates", [])
    return run.print_once(lambda: _print_code(run, code, f"Added the machine {code['name']}.", secrets, names))


def _certificate_fields(run: Invocation) -> dict[str, Any]:
    fields: dict[str, Any] = {"pki_mount": mount} if (mount := run.flags.get_string("pki-mount")) else {}
    if run.flags.is_set("certificates"):
        names = (name.strip() for text in run.flags.get_strings("certificates") for name in text.split(","))
        fields["certificates"] = list(filter(None, names))
    return fields


def _supports_machines(run: Invocation) -> bool:
    """Vault returns 404 because it lacks the route, and must not be left with a new auth method."""
    try:
        run.client.request("GET", _PATH)
    except APIError as e:
        return e.status != 404
    return True


def _add_service_account(run: Invocation, body: dict[str, Any]) -> int:
    mount = {"mount": run.flags.get_string("mount") or "kubernetes"}
    with run.on_error(f"Error adding {body['name']}"):
        machine = extract_data(run, run.echoing_client.write(_PATH, body | mount))
    _example_secrets(run, machine["entity_id"], [path for path in body["grants"] if not path.endswith("/")])
    return print_manifests(run, _machine_path(run), mount)


def manifests(run: Invocation) -> int:
    return print_manifests(run, _machine_path(run), _mount_field(run))


def new_code(run: Invocation) -> int:
    revoke = run.flags.get_bool("revoke")
    with run.on_error(f"Error creating a join code for {run.args[0]}"):
        body = _code_fields(run) | {"revoke": revoke}
        code = extract_data(run, _write(run, "join-code", body))
    for section in report_sections(code, "it"):
        terminal.warn(f"{section}\n")  # not on standard output, from which scripts take the code
    message = "Created a join code. Earlier credentials " + ("are revoked." if revoke else "stay valid.")
    return run.print_once(lambda: _print_code(run, code, message, [], []))


def list_(run: Invocation) -> int:
    with run.on_error("Error listing machines"):
        machines = extract_data(run, run.echoing_client.request_secret("GET", _PATH))["machines"]
    if not run.is_table:
        return run.print_data(machines)
    if not machines:
        return run.echo("No machines. To add one, run: caveau machine add NAME -read=PATH")
    rows = [
        (machine["name"], machine["mount"], _last_login(machine), _clients(machine), _access(machine))
        for machine in machines
    ]
    return run.print_table(rows, ("Name", "Mount", "Last login", "Client", "Access"))


def show(run: Invocation) -> int:
    path = _machine_path(run)
    with run.on_error(f"Error reading {run.args[0]}"):
        response = _with_mount(run, lambda mount: run.echoing_client.request_secret("GET", path, query=mount))
        machine = extract_data(run, response)
    if not run.is_table:
        return run.print_data(machine)
    pki_mounts = sorted({mount or "disabled" for mount in machine.get("certificates", {}).values()})
    run.print_table([
        ("Name", machine["name"]),
        ("Access", _access(machine)),
        ("Last login", _last_login(machine)),
        *([("PKI mount", ", ".join(pki_mounts))] if pki_mounts else []),
        *([("Service account", account)] if (account := machine.get("service_account")) else []),
        ("Role" if account else "AppRole", f"auth/{machine['mount']}role/{machine['name']}"),
        ("Entity", printable(machine["entity_name"]) or "n/a"),
        *([] if machine.get("notify", True) else [("Notifications", "off")]),
    ])  # fmt: skip
    for host in machine["hosts"]:
        seen = (
            f"was last seen at {time}" if (time := host["last_seen"]) else "has not reported since the server started"
        )
        run.echo(f"\n{printable(host['name'])} {seen}. Client version: {_client(host)}.\n")
        run.print_table([_project_row(project) for project in host["projects"]], ("Project", "Status", "Secrets"))
        for project in host["projects"]:
            if project.get("command"):
                run.echo(f"\n{_project_advice(project)}")
    return 0


def tune(run: Invocation) -> int:
    flags = [flag for flag in ("clear-reports", "notify") if run.flags.is_set(flag)]
    body: dict[str, Any] = {flag.replace("-", "_"): run.flags.get_bool(flag) for flag in flags}
    body |= _certificate_fields(run)
    if not body:
        raise CommandError("Specify -certificates, -pki-mount, -notify=true, -notify=false or -clear-reports.", 1)
    with run.on_error(f"Error tuning {run.args[0]}"):
        run.print_warnings(_with_mount(run, lambda mount: run.client.write(f"{_machine_path(run)}/tune", mount | body)))
    advice = [_certificate_advice(body["certificates"])] if body.get("certificates") else []
    return run.echo(" ".join([f"Success! Tuned the machine {run.args[0]}.", *advice]))


def remove(run: Invocation) -> int:
    with run.on_error(f"Error removing {run.args[0]}"):
        report = extract_data(run, _write(run, "remove", {}))
    return print_removal(run, report, "Removed", "it")


def _write(run: Invocation, action: str, body: dict[str, Any]) -> Secret | None:
    return _with_mount(run, lambda mount: run.echoing_client.write(f"{_machine_path(run)}/{action}", mount | body))


def _with_mount(run: Invocation, send: Callable[[dict[str, Any]], Secret | None]) -> Secret | None:
    """Name even the default mount, because a policy may require the parameter."""
    try:
        return send(_HOST_MOUNT | _mount_field(run))
    except APIError as error:
        if error.status != 404 or _mount_field(run):
            raise
    return send({})  # Without a mount, the server also looks for a service account.


def _machine_path(run: Invocation) -> str:
    if "/" in run.args[0] or not run.args[0].strip("."):
        raise CommandError(f"{run.args[0]!a} is not a valid name for a machine.", 1)
    return f"{_PATH}/{run.args[0]}"


def _mount_field(run: Invocation) -> dict[str, Any]:
    return {"mount": mount} if (mount := run.flags.get_string("mount")) else {}


def _code_fields(run: Invocation) -> dict[str, Any]:
    ttl = run.flags.get_int("ttl")
    address = run.client.settings.address.text if run.client.settings.dry_run_format else link_base(run)
    fields: dict[str, Any] = {"address": address} | ({"ttl": ttl // durations.SECOND} if ttl else {})
    return fields | ({"ca": ca} if (ca := run.flags.get_string("ca")) else {})


def _example_secrets(run: Invocation, entity_id: str, paths: list[str]) -> list[str]:
    """Return a secret for each granted path, and warn about paths without one, which are often typing mistakes."""
    examples = {path: f"{path}NAME" if path.endswith("/") else path for path in paths}
    with suppress(ClientError):  # the caller may not search, and the code is shown only once
        response = client_without_wrapping(run).read("sys/search", {"readable_by": entity_id, "limit": 1000}) or {}
        readable = (response.get("data") or {}).get("keys") or ()
        for path in paths:
            if matches := [key for key in readable if key == path or (path.endswith("/") and key.startswith(path))]:
                examples[path] = matches[0]
            elif not response.get("warnings"):
                hint = "" if path.endswith("/") else " The path of a folder must end in a slash."
                terminal.warn(f"No secret was found at {path}.{hint}")
    return [path for path in dict.fromkeys(examples.values()) if path.isprintable()]


def _print_code(run: Invocation, code: dict[str, Any], message: str, secrets: list[str], names: list[str]) -> int:
    if field := run.flags.get_string("field"):
        return run.print_field(code.get(field), field, "response")
    if not run.is_table:
        return run.print_data(code)
    if is_local(code["address"]):
        terminal.warn(f"The code has the address {code['address']}. On another host, join with -address=URL.")
    elif is_unprotected(transport.parse_address(code["address"])):
        terminal.warn(f"{code['address']} does not use TLS, so the host must join with -allow-http.")
    advice = [sync_advice(*secrets[:1])] if secrets or not names else []
    advice += [_certificate_advice(names)] if names else []
    return run.print_success(
        f'{message} If the host has no client yet, copy the file from "caveau write-client FILE" there.\n'
        f"On the host, run:\n\n    caveau machine join\n\n"
        f"Enter this join code. It works once, until {code['expire_time']}:\n\n    {code['join_code']}\n\n"
        + "\n\n".join(advice)
    )


def _certificate_advice(names: list[str]) -> str:
    return (
        "To get a certificate, run this on the host, in the directory for tls.crt and tls.key:\n\n"
        f"    caveau sync add -certificate={','.join(names)} -command='systemctl reload-or-restart SERVICE'\n\n"
        'It is renewed by the service that "caveau sync install" installs.'
    )


def _project_row(project: dict[str, Any]) -> tuple[str, str, str]:
    secrets = []
    for path, secret in project["secrets"].items():
        latest = f"the latest is v{secret['latest_version']}" if secret["latest_version"] else "deleted"
        version = f" v{secret['version']}" if secret["version"] else ""
        secrets.append(printable(path) + version + f" ({latest})" * (secret["status"] == "behind"))
    for names, certificate in project.get("certificates", {}).items():
        expiry = f" (expires {time[:10]})" if (time := certificate["expire_time"]) else ""
        secrets.append(f"certificate for {printable(names)}{expiry}")
    status = f"{project['status']}: {project['failure']}" if project["failure"] else project["status"]
    status += " (with edits on the host)" if project.get("edited") else ""
    status += " (files only: restart its service after a change)" if project.get("files_only") else ""
    return printable(project["name"]), status, ", ".join(secrets)


def _project_advice(project: dict[str, Any]) -> str:
    services = f" ({', '.join(project['services'])})" if project["services"] else ""
    advice = f"{project['cause']} {project['remedy']}".lstrip()
    return f"{printable(project['name'] + services)}: {advice} On the host, run:\n\n    {printable(project['command'])}"


def _clients(machine: dict[str, Any]) -> str:
    return ", ".join(sorted({_client(host) for host in machine["hosts"]})) or "n/a"


def _client(host: dict[str, Any]) -> str:
    """A server up to 0.11.0 has neither field."""
    version = printable(host.get("client_version") or "unknown")
    return f"{version} (outdated)" if host.get("client_outdated") else version


def _last_login(machine: dict[str, Any]) -> str:
    return f"{machine['last_login'][:19]}Z" if machine["last_login"] else "none recorded"


def _access(machine: dict[str, Any]) -> str:
    items = [path if level == "reader" else f"{path} ({level})" for path, level in machine["grants"].items()]
    items += [f"policy {name}" for name in machine["policies"]] + [f"group {name}" for name in machine["groups"]]
    items += [f"certificate for {name}" for name in machine.get("certificates", ())]
    notes = " (may be incomplete)" * machine["incomplete"] + " (disabled)" * machine["disabled"]
    return f"{', '.join(map(printable, items)) or 'none'}{notes}"


_MOUNT = Flag(
    "mount", "string", "Path of the auth method. The default is approle, or kubernetes for a service account."
)
_CA = Flag("ca", "string", 'Which CAs the host accepts: "server" for the server\'s own, or "system" for public ones.')
_CERTIFICATES = Flag("certificates", "strings", "All DNS names that its certificates may have, separated by commas.")
_PKI_MOUNT = Flag("pki-mount", "string", "PKI mount that issues its certificates. The default is the server's own CA.")
_TTL = Flag("ttl", "duration", "Time until the join code expires, at most 7 days. The default is 1 hour.")

MACHINE = Group(
    "machine",
    "Gives hosts access to secrets. A machine is an AppRole with an identity entity and its grants. Add it as an\n"
    "administrator, and run the other two commands on the host:\n\n"
    "    $ caveau machine add nas -read=secret/immich\n"
    "    $ caveau machine join\n"
    "    $ caveau sync add secret/immich",
    (
        Command(
            "add",
            add,
            "Creates a machine, and prints the join code for its host. The AppRole auth method is enabled if\n"
            'necessary. To change its access later, use "caveau grant" with -user=machine-NAME.\n\n'
            "    $ caveau machine add nas -read=secret/immich -read=secret/common/\n"
            "    $ caveau machine add proxy -certificates=wiki.home.arpa,git.home.arpa\n\n"
            "For a Kubernetes service account, it prints manifests for the External Secrets Operator instead:\n\n"
            "    $ caveau machine add web -service-account=shop/web -read=secret/web |\n"
            "        kubectl apply -f -",
            summary="Add a machine",
            usage="[options] NAME",
            arity=ONE,
            formats=True,
            field=True,
            mixes_flags=True,
            flags=(
                _CA,
                _CERTIFICATES,
                _MOUNT,
                _PKI_MOUNT,
                Flag("policy", "strings", "Name of a policy, for access to other secrets engines. May be repeated."),
                Flag("read", "strings", "KV secret that it may read, or a folder with a final slash. May be repeated."),
                SERVER_ADDRESS,
                Flag("service-account", "string", "Kubernetes service account, as NAMESPACE/NAME, in place of a host."),
                _TTL,
                UNIQUE_NAMES,
            ),
        ),
        JOIN,
        Lazy("set-aside", "Print an offline copy that is no longer used", "..delivery.set_aside_command:SET_ASIDE"),
        Command(
            "list",
            list_,
            "Lists all AppRoles and service accounts with their last login, client versions and access.\n\n"
            "    $ caveau machine list",
            summary="List machines",
            formats=True,
        ),
        Command(
            "manifests",
            manifests,
            "Prints the manifests of a service account again, for example after a new grant. They contain the CA that\n"
            "this command trusts.\n\n    $ caveau machine manifests web | kubectl apply -f -",
            summary="Print the manifests of a service account",
            usage="[options] NAME",
            arity=ONE,
            formats=True,
            field=True,
            mixes_flags=True,
            flags=(_MOUNT, SERVER_ADDRESS, UNIQUE_NAMES),
        ),
        Command(
            "new-code",
            new_code,
            "Prints a new join code for a machine. A host that has already joined keeps its access, unless you add\n"
            "-revoke.\n\n    $ caveau machine new-code nas -revoke",
            summary="Create a new join code",
            usage="[options] NAME",
            arity=ONE,
            formats=True,
            field=True,
            mixes_flags=True,
            flags=(
                _CA,
                _MOUNT,
                Flag("revoke", "bool", "Revoke its credentials, tokens and certificates."),
                _TTL,
            ),
        ),
        Command(
            "remove",
            remove,
            "Deletes a machine, revokes its tokens, leases and certificates, and lists the secrets that it could\n"
            f"read, so that you can rotate them. The exit code is {EXIT_INCOMPLETE} if a revocation failed.\n\n"
            "    $ caveau machine remove nas",
            summary="Delete a machine and revoke its access",
            usage="[options] NAME",
            arity=ONE,
            formats=True,
            mixes_flags=True,
            flags=(_MOUNT,),
        ),
        Command(
            "show",
            show,
            "Shows a machine's access and last login, and whether its projects are current, behind or failing.\n\n"
            "    $ caveau machine show nas",
            summary="Show a machine",
            usage="[options] NAME",
            arity=ONE,
            formats=True,
            mixes_flags=True,
            flags=(_MOUNT,),
        ),
        Command(
            "tune",
            tune,
            "Sets the DNS names for which a machine can get TLS certificates. The list replaces the earlier one,\n"
            "and the certificates for a name that you leave out are revoked. To remove all names, pass an empty list.\n"
            "\n    $ caveau machine tune nas -certificates=nas.home.arpa,ldap.home.arpa\n\n"
            "It also changes how the server treats the reports of its hosts. For a host that is often off:\n\n"
            "    $ caveau machine tune laptop -notify=false",
            summary="Change a machine's certificate names or notifications",
            usage="[options] NAME",
            arity=ONE,
            mixes_flags=True,
            flags=(
                _CERTIFICATES,
                Flag("clear-reports", "bool", "Delete the reports of its hosts. Those that still run report again."),
                _MOUNT,
                Flag("notify", "bool", "Send a notification if a change has not arrived after an hour."),
                _PKI_MOUNT,
            ),
        ),
    ),
)

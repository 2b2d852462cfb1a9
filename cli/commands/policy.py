"""``policy``: manage ACL policies."""

from __future__ import annotations

import os

from .. import files, terminal
from ..command import ONE, Arity, Command, Group
from ..errors import CommandError
from ..http.client import response_data
from ..invocation import Invocation
from .apply import FLAGS, load_configuration


def read(run: Invocation) -> int:
    """Run ``policy read``: print the rules of an ACL policy. Raises CommandError if it does not exist."""
    name = run.args[0].strip().lower()
    with run.on_error(f"Error reading policy named {name}"):
        rules = response_data(run.client.read(f"sys/policies/acl/{name}")).get("policy")
    if not rules:
        raise CommandError(f"No policy named: {name}")
    return run.echo(str(rules).strip()) if run.is_table else run.print_data({"policy": rules})


def write(run: Invocation) -> int:
    """Run ``policy write``: create or replace an ACL policy from a file or standard input. The name is converted to
    lowercase.
    """
    name, path = run.args[0].strip(), run.args[1].strip()
    lower = name.lower()
    if lower != name:
        terminal.warn(f'Policy name was converted from "{name}" to "{lower}"')
    try:
        rules = files.read_text(path)
    except files.Unreadable as e:
        raise CommandError(f"Error opening policy file: {e}") from e
    with run.on_error("Error uploading policy"):
        run.print_warnings(run.client.write(f"sys/policies/acl/{lower}", {"policy": rules}))
    return run.echo(f"Success! Uploaded policy: {lower}")


def list_(run: Invocation) -> int:
    """Run ``policy list``: print the names of all ACL policies."""
    with run.on_error("Error listing policies"):
        names = response_data(run.client.list("sys/policies/acl")).get("keys") or []
    return run.echo("\n".join(names)) if run.is_table else run.print_data(names)


def delete(run: Invocation) -> int:
    """Run ``policy delete``: delete the ACL policy that the argument names."""
    name = run.args[0].strip().lower()
    with run.on_error(f"Error deleting {name}"):
        run.client.delete(f"sys/policies/acl/{name}")
    return run.echo(f"Success! Deleted policy: {name}")


def format_(run: Invocation) -> int:
    """Validate an HCL policy file and format it in place. Raises CommandError if formatting would change its
    meaning.
    """
    from ...common.errors import InvalidRequest
    from ...common.formats import hcl
    from ...server.access.policy import parse_policy
    from .. import outputs
    from ..hcl_format import format_hcl, is_equivalent

    path = os.path.expanduser(run.args[0].strip())
    try:
        source = files.read_text(path)
    except files.Unreadable as e:
        raise CommandError(f"Error reading source file: {e}", 1) from e
    if hcl.is_json(source):
        raise CommandError(f"{path} is JSON, but only HCL can be formatted", 1)
    try:
        parse_policy("", source)
        formatted_source = format_hcl(source)
        if formatted_source != source and not is_equivalent(source, formatted_source):
            raise CommandError(f"{path} was not changed: formatting would change its meaning", 1)
    except (InvalidRequest, hcl.HclError) as e:
        raise CommandError(str(e), 1) from e
    try:
        with outputs.open_output(path) as file:
            file.write(formatted_source.encode())
    except OSError as e:
        raise CommandError(f"Error writing result: open {path}: {(e.strerror or str(e)).lower()}", 1) from e
    return 0 if path == "-" else run.echo(f"Success! Formatted policy: {path}")


def test(run: Invocation) -> int:
    """Run the policy tests in a configuration directory, without a server."""
    import asyncio  # slow to import, and the other subcommands do not need it

    from ...server.apply.entry import ConfigFilesError
    from ...server.apply.permissions import check_files

    try:
        count = asyncio.run(check_files(load_configuration(run)))
    except ConfigFilesError as e:
        raise CommandError(str(e), 1) from e
    return run.echo(f"Success! All {count} permission checks passed")


POLICY = Group(
    "policy",
    "Manages policies, which define what a token is allowed to do.",
    (
        Command(
            "delete",
            delete,
            "Deletes a policy. Tokens that have the policy immediately lose the permissions that it "
            "granted.\n\n    $ caveau policy delete app",
            summary="Delete a policy",
            usage="[options] NAME",
            arity=ONE,
        ),
        Command(
            "fmt",
            format_,
            "Checks a policy file, and formats it in place.\n\n    $ caveau policy fmt app.hcl",
            summary="Format a policy file",
            usage="[options] PATH",
            arity=ONE,
            in_client_file=False,
        ),
        Command(
            "list",
            list_,
            "Lists the policies.\n\n    $ caveau policy list",
            summary="List policies",
            formats=True,
        ),
        Command(
            "read",
            read,
            "Shows a policy.\n\n    $ caveau policy read app",
            summary="Show a policy",
            usage="[options] [NAME]",
            arity=ONE,
            formats=True,
        ),
        Command(
            "test",
            test,
            "Runs the policy tests in a 'caveau apply' configuration directory. Use this command to "
            "verify permissions\n"
            "before you apply the configuration. No server is required.\n\n"
            "    $ caveau policy test home",
            summary="Test the policies in a configuration directory",
            usage="[options] DIR",
            arity=ONE,
            flags=FLAGS,
            http=False,
            in_client_file=False,
        ),
        Command(
            "write",
            write,
            "Uploads a policy from a file, or from standard input if PATH is -.\n\n"
            "    $ caveau policy write app app.hcl",
            summary="Upload a policy",
            usage="[options] NAME PATH",
            arity=Arity(2, 2),
        ),
    ),
)

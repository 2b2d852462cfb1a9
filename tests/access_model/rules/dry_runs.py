"""A dry run changes nothing, and reveals nothing that the caller could not learn from the request itself."""

from caveau.tests.access_model.world import may_read_grants


def check_rehearsal(step):
    """Compare the dry run of a request with the request, which followed it."""
    dry, real, has_written = step.rehearsal
    detail = f"the dry run returned {dry}, and the request {real}"
    if has_written:
        step.violate("Dry runs", f"the dry run of {step.operation} changes the store")
    if real.status == 403 and dry.status != 403:
        step.violate("Dry runs", f"the dry run of {step.operation} is allowed although the request is denied", detail)
    elif real and dry != real:
        step.violate("Dry runs", f"the dry run of {step.operation} has a different result", detail)
    if dry and not may_read_grants(step.caller):
        directory = step.world.directory
        names = {*directory.groups, *(entity["name"] for entity in directory.entities.values())}
        words = {word.strip('.,"') for message in dry.messages for word in message.split()}
        if names & words:
            step.violate("Dry runs", f"the dry run of {step.operation} names the holder of a grant", detail)

"""Damages the entries of an in-process server, as a bad disk would."""

from caveau.tests.server.harness import Server


async def key_ending(server: Server, suffix: str) -> str:
    """Return the only storage key that ends in ``suffix``."""
    (key,) = [key for key in await server.keys_stored() if key.endswith(suffix)]
    return key


async def damage(server: Server, suffix: str, *, evict: bool = True, mask: int = 3) -> str:
    """Flip the bits ``mask`` in the entry whose key ends in ``suffix``, and return the key. A repair corrects one
    flipped bit. ``evict`` drops the cached value."""
    key = await key_ending(server, suffix)
    value = await server.store.get(key)
    await server.store.commit({key: value[:-1] + bytes([value[-1] ^ mask])})
    if evict and not server.core.sealed:
        server.tenant.store.invalidate([key])
    return key


async def forget(server: Server, suffix: str) -> None:
    """Delete the entry whose key ends in ``suffix``, but not the entries that refer to it."""
    await server.tenant.store.remove(await key_ending(server, suffix))

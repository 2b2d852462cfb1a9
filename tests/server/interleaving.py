"""Makes one operation happen in the middle of another, at a chosen point instead of by a race."""


def run_after(monkeypatch, target, method, action):
    """Await ``action()`` once, when the next call of an async method is about to return."""
    original = getattr(target, method)

    async def replacement(*arguments, **keywords):
        monkeypatch.setattr(target, method, original)
        result = await original(*arguments, **keywords)
        await action()
        return result

    monkeypatch.setattr(target, method, replacement)

"""Derives a readable browser name from the User-Agent header, so that users can recognize their own devices."""

# Keyed by User-Agent substring. Order matters: many browsers also mention one that is listed later.
_BROWSERS = {
    "Edg": "Edge",
    "OPR/": "Opera",
    "SamsungBrowser/": "Samsung Internet",
    "Firefox/": "Firefox",
    "FxiOS/": "Firefox",
    "CriOS/": "Chrome",
    "Chrome/": "Chrome",
    "Safari/": "Safari",
}
_SYSTEMS = {
    "Android": "Android",
    "iPhone": "iPhone",
    "iPad": "iPad",
    "CrOS": "ChromeOS",
    "Windows": "Windows",
    "Macintosh": "Mac",
    "Linux": "Linux",
}
_MAX_USER_AGENT_LENGTH = 500


def describe_browser(user_agent: str) -> str:
    """Return a description such as "Firefox on Android", or an empty string for clients that are not browsers.

    The result contains only fixed names, never text from the client.
    """
    if not user_agent.startswith("Mozilla/"):
        return ""
    text = user_agent[:_MAX_USER_AGENT_LENGTH]
    names = (next((name for marker, name in table.items() if marker in text), "") for table in (_BROWSERS, _SYSTEMS))
    return " on ".join(filter(None, names))

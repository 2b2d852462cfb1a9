"""A real browser without a window, driven through the WebDriver protocol (W3C). It reaches nothing but loopback."""

from __future__ import annotations

import contextlib
import json
import shutil
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from caveau.tests.waiting import until

from ..databases import running
from ..peers import free_port

SECONDS = 120
_PROGRAM = Path("/usr/lib/chromium/chromium-headless-shell")  # the one in bin is a script, which would end alone
KEYS = {"Tab": "\ue004", "Enter": "\ue007", "Escape": "\ue00c", "Up": "\ue013", "Down": "\ue015", "End": "\ue010"}
_SELECT_ALL, _DELETE = "\ue009a\ue000", "\ue017"  # Ctrl+A, and the key Delete

USABLE = """
    const found = document.evaluate(arguments[0], document, null, XPathResult.ORDERED_NODE_SNAPSHOT_TYPE);
    const all = Array.from({ length: found.snapshotLength }, (_, place) => found.snapshotItem(place));
    const dialog = document.querySelector("dialog[open]");  // nothing else can be used then
    const isShown = (each) => (each.closest("select") ?? each).checkVisibility();
    return all.filter((each) => isShown(each) && (!dialog || dialog.contains(each)));
"""

_FOR_A_MOMENT = ("stale element", "element click intercepted", "element not interactable")


def _field(label: str) -> str:
    """The XPath of the field with this label."""
    said = json.dumps(label)
    return f"//*[@id=//label[normalize-space(.)={said}]/@for or @aria-label={said}]"


class Browser:
    """Texts in the methods are what a person reads on the page, or hears: of buttons, links and labels."""

    def __init__(self, session: str) -> None:
        self._session = session

    def open(self, address: str) -> None:
        _call("POST", f"{self._session}/url", {"url": address})

    def forget(self) -> None:
        """Delete the cookies of the site that is open."""
        _call("DELETE", f"{self._session}/cookie")

    def run(self, script: str, *arguments: Any) -> Any:
        """Run a script that returns a value, or a promise of one."""
        wrapped = f"(async function () {{ {script} }})(...arguments).then(arguments[arguments.length - 1])"
        return _call("POST", f"{self._session}/execute/async", {"script": wrapped, "args": arguments})

    @property
    def text(self) -> str:
        script = {"script": "return document.body?.innerText ?? ''", "args": []}
        found: str = _call("POST", f"{self._session}/execute/sync", script)
        return found

    def sees(self, text: str) -> None:
        """Wait until the page contains a text."""
        until(lambda: text in self.text, problem=lambda: f"{text!r} is not on the page:\n{self.text}")

    def click(self, text: str) -> None:
        # A link in a list also has facts below its name, which is in <strong>.
        said = json.dumps(text, ensure_ascii=False)
        named = f"normalize-space(.)={said} or normalize-space(.//strong)={said} or @aria-label={said}"
        self._use("click", {}, f"//*[self::button or self::a][{named}]")

    def fill(self, label: str, text: str, place: int = 1) -> None:
        """Replace what is in the field with this label. ``place``: which one, if there are several.

        This selects the text and types, as people do. After WebDriver's own command to clear a field, a page that is
        just being drawn again could restore the old text.
        """
        self._use("value", {"text": _SELECT_ALL + (text or _DELETE)}, _field(label), place)

    def upload(self, label: str, file: Path) -> None:
        """Choose a file in the field with this label."""
        self._use("value", {"text": str(file)}, _field(label))

    def choose(self, option: str, within: str = "") -> None:
        """Choose an option. ``within``: the label of its field, if several have the option."""
        field = f"[../@id=//label[normalize-space(.)={json.dumps(within)}]/@for]" if within else ""
        self._use("click", {}, f"//option[normalize-space(.)={json.dumps(option)}]{field}")

    def press(self, *keys: str) -> None:
        """Press keys one after the other, in whatever has the focus. Special keys are in ``KEYS``."""
        strokes = [{"type": kind, "value": KEYS.get(key, key)} for key in keys for kind in ("keyDown", "keyUp")]
        actions = {"actions": [{"type": "key", "id": "keyboard", "actions": strokes}]}
        _call("POST", f"{self._session}/actions", actions)

    def screenshot(self) -> str:
        """What is on the screen, as a PNG in base64."""
        taken: str = _call("GET", f"{self._session}/screenshot")
        return taken

    @contextlib.contextmanager
    def as_phone(self, text_size: int = 16, width: int = 390) -> Iterator[None]:
        """Show pages as on an iPhone, except that the browser is still Chromium. ``text_size``: what its owner has set,
        in pixels."""
        screen = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": True}
        usual = self.run("return navigator.userAgent")
        self._command("Emulation.setDeviceMetricsOverride", screen)
        self._command("Emulation.setUserAgentOverride", {"userAgent": f"{usual} iPhone"})
        self._command("Page.setFontSizes", {"fontSizes": {"standard": text_size}})
        try:
            yield
        finally:
            self._command("Page.setFontSizes", {"fontSizes": {"standard": 16}})
            self._command("Emulation.setUserAgentOverride", {"userAgent": usual})
            self._command("Emulation.clearDeviceMetricsOverride", {})

    def allow_copying(self) -> None:
        """Browsers with a window allow this after a click."""
        allowed = {"permissions": ["clipboardReadWrite", "clipboardSanitizedWrite"]}
        self._command("Browser.grantPermissions", allowed)

    def save_to(self, folder: Path) -> None:
        """Keep the files that pages offer in this folder."""
        self._command("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(folder)})

    def _command(self, name: str, parameters: dict[str, Any]) -> Any:
        """A command of the Chrome DevTools Protocol."""
        return _call("POST", f"{self._session}/goog/cdp/execute", {"cmd": name, "params": parameters})

    def _use(self, command: str, body: Any, xpath: str, place: int = 1) -> None:
        """Do something with the element at this place among those that a person can use now. Waits for it, and tries
        again if the page has just drawn it anew, or still shows something above it."""
        problem = "there is none"

        def used() -> bool:
            nonlocal problem
            script = {"script": USABLE, "args": [xpath]}
            all_ = _call("POST", f"{self._session}/execute/sync", script)
            if len(all_) < place:
                return False
            element = next(iter(all_[place - 1].values()))
            try:
                _call("POST", f"{self._session}/element/{element}/{command}", body)
            except AssertionError as error:
                problem = str(error)
                if not problem.startswith(_FOR_A_MOMENT):
                    raise
                return False
            return True

        until(used, problem=lambda: f"{xpath}: {problem}:\n{self.text}")


def _home() -> tempfile.TemporaryDirectory[str]:
    """A folder that Chromium may still write to for a moment after its end."""
    return tempfile.TemporaryDirectory(prefix="caveau-browser-", ignore_cleanup_errors=True)


@contextlib.contextmanager
def browser(**preferences: str) -> Iterator[Browser]:
    """Chromium without windows and menus, which takes half the processor time. Raises FileNotFoundError without it.

    ``preferences`` are its arguments, such as ``window_size="400,800"``.
    """
    driver = shutil.which("chromedriver")
    if not _PROGRAM.exists():
        raise FileNotFoundError("chromium-headless-shell is not installed")
    if driver is None:
        raise FileNotFoundError("chromedriver is not installed")
    with _home() as name, contextlib.ExitStack() as stack:
        home, port, debugger = Path(name), free_port(), free_port()
        arguments = [
            "--no-sandbox", "--in-process-gpu", "--disable-background-networking", "--force-prefers-reduced-motion",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            f"--remote-debugging-port={debugger}", f"--user-data-dir={home / 'profile'}",
            *(f"--{name.replace('_', '-')}={value}" for name, value in preferences.items()),
            "about:blank",
        ]  # fmt: skip
        stack.enter_context(running([str(_PROGRAM), *arguments], home, debugger))
        stack.enter_context(running([driver, f"--port={port}"], home, port))
        wanted = {
            "goog:chromeOptions": {"debuggerAddress": f"127.0.0.1:{debugger}"},
            "timeouts": {"script": SECONDS * 1000},
        }
        sessions = f"http://127.0.0.1:{port}/session"
        made = _call("POST", sessions, {"capabilities": {"alwaysMatch": wanted}})
        session = f"{sessions}/{made['sessionId']}"
        try:
            yield Browser(session)
        finally:
            _call("DELETE", session)


def _call(verb: str, url: str, body: Any = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=verb)
    try:
        with urllib.request.urlopen(request, timeout=2 * SECONDS) as answer:
            return json.load(answer)["value"]
    except urllib.error.HTTPError as error:
        raise AssertionError(json.load(error)["value"]["message"]) from None

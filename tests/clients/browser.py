"""A headless browser driven through the W3C WebDriver protocol. It can reach only the loopback address."""

import contextlib
import json
import re
import subprocess
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from caveau.tests.support.databases import run_process
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

TIMEOUT_SECONDS = 120
# The one in bin/ is a wrapper script; stopping it would leave Chromium running.
KEYS = {"Tab": "\ue004", "Enter": "\ue007", "Escape": "\ue00c", "Up": "\ue013", "Down": "\ue015", "End": "\ue010",
        "Backspace": "\ue003"}  # fmt: skip
_CONTROL, _RELEASE_MODIFIERS, _DELETE = "\ue009", "\ue000", "\ue017"

FIND_USABLE_ELEMENTS_JS = """
    const found = document.evaluate(arguments[0], document, null, XPathResult.ORDERED_NODE_SNAPSHOT_TYPE);
    const all = Array.from({ length: found.snapshotLength }, (_, place) => found.snapshotItem(place));
    const dialog = document.querySelector("dialog[open]");  // nothing else can be used then
    const isShown = (each) => (each.closest("select") ?? each).checkVisibility();
    return all.filter((each) => isShown(each) && (!dialog || dialog.contains(each)));
"""

# WebDriver reports no error for a click on a disabled button, such as one whose previous action is still running.
_FIND_ENABLED_ELEMENT_JS = f"""
    const element = (() => {{ {FIND_USABLE_ELEMENTS_JS} }})()[arguments[1] - 1];
    return element && !element.matches(":disabled") ? element : null;
"""
_CENTER_ELEMENT_JS = f"""
    const usable = (() => {{ {FIND_USABLE_ELEMENTS_JS} }})();
    usable[arguments[1] - 1]?.scrollIntoView({{ block: "center" }});
"""
_RUN_SCRIPT_JS = """
    (async function () { SCRIPT })(...arguments)
        .then((result) => ({ result }), (error) => ({ thrown: String(error) }))
        .then(arguments[arguments.length - 1]);
"""

_MISSING_ELEMENT_ERROR = re.compile(  # in the words of Chromium, Firefox and WebKit
    r"TypeError: (Cannot (read|set) properties of (null|undefined)|.* is (null|undefined)$|(null|undefined) is not an)"
)
_TRANSIENT_ERRORS = ("stale element", "element click intercepted", "element not interactable")


def _field_xpath(label: str) -> str:
    """Return the XPath of the form field with this label."""
    quoted = json.dumps(label)
    return f"//*[@id=//label[normalize-space(.)={quoted}]/@for or @aria-label={quoted}]"


class Browser:
    """A WebDriver session. Methods locate buttons, links and fields by their visible text or accessible label."""

    def __init__(self, session: str, *, is_chromium: bool = True) -> None:
        self._session = session
        self._is_chromium = is_chromium
        self._uses_keyboard = False

    def open(self, address: str) -> None:
        _webdriver_request("POST", f"{self._session}/url", {"url": address})

    def run_before_each_page(self, script: str) -> None:
        """Run JavaScript in each page that this tab loads from now on, before the page's own scripts."""
        self._send_cdp_command("Page.addScriptToEvaluateOnNewDocument", {"source": script})

    @contextlib.contextmanager
    def in_new_tab(self) -> Iterator[None]:
        """Direct all commands to a new tab, and close it afterwards."""
        window = f"{self._session}/window"
        first, new = _webdriver_request("GET", window), _webdriver_request("POST", f"{window}/new", {"type": "tab"})
        _webdriver_request("POST", window, {"handle": new["handle"]})
        try:
            yield
        finally:
            _webdriver_request("DELETE", window)
            _webdriver_request("POST", window, {"handle": first})

    def cookies(self) -> list[dict[str, Any]]:
        """Return the cookies of the current page, including those that scripts cannot read."""
        return _webdriver_request("GET", f"{self._session}/cookie")

    def delete_cookies(self) -> None:
        """Delete the cookies of all sites."""
        self._send_cdp_command("Network.clearBrowserCookies", {})

    def run(self, script: str, *arguments: Any) -> Any:
        """Run JavaScript in the page and return its result, awaiting it if it is a promise.

        Like the other methods, this waits for elements: a script that uses one that is not there yet runs again.
        """
        request = {"script": _RUN_SCRIPT_JS.replace("SCRIPT", script), "args": arguments}
        outcome: dict[str, Any] = {}

        def try_script() -> bool:
            nonlocal outcome
            outcome = _webdriver_request("POST", f"{self._session}/execute/async", request)
            return not _MISSING_ELEMENT_ERROR.match(outcome.get("thrown", ""))

        until(try_script, problem=lambda: f"{script}: {outcome['thrown']}:\n{self.text}")
        assert "thrown" not in outcome, f"{script}: {outcome['thrown']}"
        return outcome.get("result")

    @property
    def text(self) -> str:
        script = {"script": "return document.body?.innerText ?? ''", "args": []}
        text: str = _webdriver_request("POST", f"{self._session}/execute/sync", script)
        return text

    @property
    def warnings(self) -> str:
        """The server's warnings that the web UI shows about saved changes."""
        return str(self.run("return document.querySelector('[aria-label=Warnings]')?.innerText ?? ''"))

    @property
    def accessibility_tree(self) -> str:
        """The names, values and descriptions that a screen reader gets for the page."""
        nodes = self._send_cdp_command("Accessibility.getFullAXTree", {})["nodes"]
        parts = (node.get(part, {}).get("value", "") for node in nodes for part in ("name", "value", "description"))
        return "\n".join(map(str, parts))

    def wait_for_text(self, text: str) -> None:
        """Wait until the page contains a text."""
        until(lambda: text in self.text, problem=lambda: f"{text!r} is not on the page:\n{self.text}")

    def click(self, text: str) -> None:
        """Click the button or link with this text."""
        # A link in a list also has facts below its name, which is in <strong>.
        quoted = json.dumps(text, ensure_ascii=False)
        named = f"normalize-space(.)={quoted} or normalize-space(.//strong)={quoted} or @aria-label={quoted}"
        self._activate(f"//*[self::button or self::a][{named}]", KEYS["Enter"])

    def fill(self, label: str, text: str, position: int = 1) -> None:
        """Replace the contents of the field with this label. ``position`` (from 1) chooses among several matches.

        This selects the text and types over it, as a user does. After WebDriver's clear command, a page that is
        re-rendering could restore the old text.
        """
        select_all, typed = f"{_CONTROL}a", text or _DELETE
        # The drivers of Firefox and WebKit release Ctrl only at the end of a command.
        for keys in [select_all + _RELEASE_MODIFIERS + typed] if self._is_chromium else [select_all, typed]:
            self._send_element_command("value", {"text": keys}, _field_xpath(label), position)

    def upload(self, label: str, file: Path) -> None:
        """Choose a file in the field with this label."""
        self._send_element_command("value", {"text": str(file)}, _field_xpath(label))

    def choose(self, option: str, within: str = "") -> None:
        """Select an option. ``within`` is the label of its field, for when several fields have that option."""
        field = f"[../@id=//label[normalize-space(.)={json.dumps(within)}]/@for]" if within else ""
        self._send_element_command("click", {}, f"//option[normalize-space(.)={json.dumps(option)}]{field}")

    def toggle(self, label: str) -> None:
        """Select or clear the checkbox with this label."""
        quoted = json.dumps(label, ensure_ascii=False)
        self._activate(f"//label[normalize-space(.)={quoted}]/input", " ")

    def press(self, *keys: str) -> None:
        """Press keys in sequence in the focused element. Special keys are named in ``KEYS``."""
        strokes = [{"type": kind, "value": KEYS.get(key, key)} for key in keys for kind in ("keyDown", "keyUp")]
        actions = {"actions": [{"type": "key", "id": "keyboard", "actions": strokes}]}
        _webdriver_request("POST", f"{self._session}/actions", actions)

    def paste(self, label: str) -> None:
        """Replace the contents of the field with this label with those of the clipboard."""
        self._send_element_command("value", {"text": f"{_CONTROL}av"}, _field_xpath(label))

    def resize(self, width: int, height: int) -> None:
        """Set the size of the window, including any toolbars."""
        _webdriver_request("POST", f"{self._session}/window/rect", {"width": width, "height": height})

    def screenshot(self) -> str:
        """Return a screenshot as a base64-encoded PNG."""
        png: str = _webdriver_request("GET", f"{self._session}/screenshot")
        return png

    @contextlib.contextmanager
    def as_phone(self, text_size: int = 16, width: int = 390) -> Iterator[None]:
        """Emulate an iPhone's screen and user agent in Chromium. ``text_size`` is the user's font size setting in
        pixels.
        """
        screen = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": True}
        user_agent = self.run("return navigator.userAgent")
        self._send_cdp_command("Emulation.setDeviceMetricsOverride", screen)
        self._send_cdp_command("Emulation.setUserAgentOverride", {"userAgent": f"{user_agent} iPhone"})
        self._send_cdp_command("Page.setFontSizes", {"fontSizes": {"standard": text_size}})
        try:
            yield
        finally:
            self._send_cdp_command("Page.setFontSizes", {"fontSizes": {"standard": 16}})
            self._send_cdp_command("Emulation.setUserAgentOverride", {"userAgent": user_agent})
            self._send_cdp_command("Emulation.clearDeviceMetricsOverride", {})

    @contextlib.contextmanager
    def with_touch(self) -> Iterator[None]:
        """Emulate a touch screen."""
        self._send_cdp_command("Emulation.setTouchEmulationEnabled", {"enabled": True})
        try:
            yield
        finally:
            self._send_cdp_command("Emulation.setTouchEmulationEnabled", {"enabled": False})

    @contextlib.contextmanager
    def as_laptop(self, width: int = 1366) -> Iterator[None]:
        """Emulate the window of a small laptop."""
        screen = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": False}
        self._send_cdp_command("Emulation.setDeviceMetricsOverride", screen)
        try:
            yield
        finally:
            self._send_cdp_command("Emulation.clearDeviceMetricsOverride", {})

    @contextlib.contextmanager
    def virtual_authenticator(self) -> Iterator[None]:
        """Attach an authenticator that stores passkeys, and that confirms every prompt as a verified user."""
        options = {"protocol": "ctap2", "transport": "internal", "hasResidentKey": True, "hasUserVerification": True,
                   "isUserVerified": True}  # fmt: skip
        id_ = _webdriver_request("POST", f"{self._session}/webauthn/authenticator", options)
        try:
            yield
        finally:
            _webdriver_request("DELETE", f"{self._session}/webauthn/authenticator/{id_}")

    @contextlib.contextmanager
    def using_keyboard(self) -> Iterator[None]:
        """Make ``click`` and ``toggle`` press a key. A mouse click can miss while content that is loading moves it."""
        self._uses_keyboard = True
        try:
            yield
        finally:
            self._uses_keyboard = False

    @contextlib.contextmanager
    def forced_colours(self) -> Iterator[None]:
        """Emulate a high-contrast theme."""
        self._send_cdp_command(
            "Emulation.setEmulatedMedia", {"features": [{"name": "forced-colors", "value": "active"}]}
        )
        try:
            yield
        finally:
            self._send_cdp_command("Emulation.setEmulatedMedia", {"features": []})

    def allow_copying(self) -> None:
        """Grant clipboard access, which non-headless browsers grant after a click."""
        allowed = {"permissions": ["clipboardReadWrite", "clipboardSanitizedWrite"]}
        self._send_cdp_command("Browser.grantPermissions", allowed)

    @contextlib.contextmanager
    def accepting_any_certificate(self) -> Iterator[None]:
        """Skip the verification of TLS certificates, like a user who continues past the browser's warning."""
        self._send_cdp_command("Security.setIgnoreCertificateErrors", {"ignore": True})
        try:
            yield
        finally:
            self._send_cdp_command("Security.setIgnoreCertificateErrors", {"ignore": False})

    def set_download_directory(self, directory: Path) -> None:
        """Save downloads to this directory."""
        self._send_cdp_command("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(directory)})

    def _activate(self, xpath: str, key: str) -> None:
        command, body = ("value", {"text": key}) if self._uses_keyboard else ("click", {})
        self._send_element_command(command, body, xpath)

    def _send_cdp_command(self, name: str, parameters: dict[str, Any]) -> Any:
        """Send a Chrome DevTools Protocol command and return its result."""
        return _webdriver_request("POST", f"{self._session}/goog/cdp/execute", {"cmd": name, "params": parameters})

    def _send_element_command(self, command: str, body: Any, xpath: str, position: int = 1) -> None:
        """Send a WebDriver command to the visible element at ``position`` (from 1) among those that match ``xpath``.

        Waits until the element is enabled, and retries if it has just been re-rendered or is still covered by another.
        """
        problem = "there is none, or it is disabled"

        def try_command() -> bool:
            nonlocal problem
            script = {"script": _FIND_ENABLED_ELEMENT_JS, "args": [xpath, position]}
            reference = _webdriver_request("POST", f"{self._session}/execute/sync", script)
            if reference is None:
                return False
            (element,) = reference.values()
            try:
                _webdriver_request("POST", f"{self._session}/element/{element}/{command}", body)
            except AssertionError as error:
                problem = str(error)
                if not problem.startswith(_TRANSIENT_ERRORS):
                    raise
                if problem.startswith("element click intercepted"):
                    # WebDriver does not scroll to an element that is in the viewport but behind a phone's fixed menu.
                    scroll = {"script": _CENTER_ELEMENT_JS, "args": [xpath, position]}
                    _webdriver_request("POST", f"{self._session}/execute/sync", scroll)
                return False
            return True

        until(try_command, problem=lambda: f"{xpath}: {problem}:\n{self.text}")


def _temporary_home() -> tempfile.TemporaryDirectory[str]:
    """Create a temporary directory that tolerates Chromium still writing to it briefly after it is stopped."""
    return tempfile.TemporaryDirectory(prefix="caveau-browser-", ignore_cleanup_errors=True)


def _without_netlink(directory: Path) -> list[str]:
    """Return a command prefix that hides changes of the host's network from Chromium."""
    library = directory / "without_netlink.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("without_netlink.c")], check=True)
    return ["env", f"LD_PRELOAD={library}"]


def _trust(home: Path, certificate: str) -> None:
    """Add a CA to the database in which Chromium looks for a user's CAs."""
    (database := home / ".pki/nssdb").mkdir(parents=True)
    certutil = ["certutil", "-d", f"sql:{database}"]
    subprocess.run([*certutil, "-N", "--empty-password"], check=True)
    subprocess.run([*certutil, "-A", "-a", "-t", "C,,", "-n", "test"], input=certificate, text=True, check=True)


@contextlib.contextmanager
def browser(trusted_ca: str = "", **preferences: str) -> Iterator[Browser]:
    """Start the Chromium headless shell, which needs half the CPU time of the full browser, and yield a session.

    ``trusted_ca`` is a PEM certificate. ``preferences`` are command-line flags, such as ``window_size="400,800"``.
    """
    chromium, driver = find("chromium-headless-shell"), find("chromedriver")
    with _temporary_home() as name, contextlib.ExitStack() as stack:
        home, port, debugger = Path(name), free_port(), free_port()
        if trusted_ca:
            _trust(home, trusted_ca)
        arguments = [
            "--no-sandbox", "--disable-background-networking", "--force-prefers-reduced-motion",
            # An emulated GPU, and a new frame for each document, take a sixth of the time that a page needs to load.
            "--in-process-gpu", "--disable-gpu", "--disable-software-rasterizer", "--disable-features=RenderDocument",
            "--host-resolver-rules=MAP *.home.arpa 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
            f"--remote-debugging-port={debugger}", f"--user-data-dir={home / 'profile'}",
            *(f"--{name.replace('_', '-')}={value}" for name, value in preferences.items()),
            "about:blank",
        ]  # fmt: skip
        stack.enter_context(run_process([*_without_netlink(home), chromium, *arguments], home, debugger))
        stack.enter_context(run_process([driver, f"--port={port}"], home, port))
        yield stack.enter_context(_session(port, {"goog:chromeOptions": {"debuggerAddress": f"127.0.0.1:{debugger}"}}))


@contextlib.contextmanager
def firefox() -> Iterator[Browser]:
    """Start a headless Firefox. Methods that use the Chrome DevTools Protocol do not work in it."""
    preferences = {
        "devtools.jsonview.enabled": False,  # The viewer has an origin of its own.
        "network.dns.disabled": True,
        "network.proxy.type": 0,
        "ui.prefersReducedMotion": 1,
    }
    options = {"binary": find("firefox-esr"), "args": ["-headless"], "prefs": preferences}
    with _temporary_home() as name:
        port = free_port()
        driver = [find("geckodriver"), f"--port={port}", f"--websocket-port={free_port()}", f"--profile-root={name}"]
        with run_process(driver, Path(name), port), _session(port, {"moz:firefoxOptions": options}) as started:
            yield started


@contextlib.contextmanager
def webkit() -> Iterator[Browser]:
    """Start WebKitGTK, which has Safari's engine. Methods that use the Chrome DevTools Protocol do not work in it."""
    driver = find("WebKitWebDriver")
    # WebKitGTK has no headless mode. The X server prints the number of a free display when it is ready.
    x_server = [find("Xvfb"), "-displayfd", "1", "-screen", "0", "1400x1000x24", "-nolisten", "tcp"]
    with (
        _temporary_home() as name,
        subprocess.Popen(x_server, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as screen,
        contextlib.ExitStack() as stack,
    ):
        stack.callback(screen.terminate)
        assert screen.stdout is not None
        display, port = screen.stdout.readline().strip(), free_port()
        assert display, "Xvfb did not start"
        variables = [f"DISPLAY=:{display}", "GDK_BACKEND=x11", "WEBKIT_DISABLE_COMPOSITING_MODE=1"]
        stack.enter_context(run_process(["env", *variables, driver, f"--port={port}"], Path(name), port))
        yield stack.enter_context(_session(port, {}))


@contextlib.contextmanager
def _session(port: int, capabilities: dict[str, Any]) -> Iterator[Browser]:
    """Open a session of the driver on this port."""
    sessions = f"http://127.0.0.1:{port}/session"
    required = capabilities | {"timeouts": {"script": TIMEOUT_SECONDS * 1000}}
    created = _webdriver_request("POST", sessions, {"capabilities": {"alwaysMatch": required}})
    url = f"{sessions}/{created['sessionId']}"
    try:
        yield Browser(url, is_chromium="goog:chromeOptions" in capabilities)
    finally:
        _webdriver_request("DELETE", url)


def _webdriver_request(verb: str, url: str, body: Any = None) -> Any:
    """Send a WebDriver request and return its value. Raises AssertionError with the driver's message on failure."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=verb)
    try:
        with urllib.request.urlopen(request, timeout=2 * TIMEOUT_SECONDS) as response:
            return json.load(response)["value"]
    except urllib.error.HTTPError as error:
        raise AssertionError("{error}: {message}".format_map(json.load(error)["value"])) from None

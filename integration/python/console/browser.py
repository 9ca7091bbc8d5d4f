"""A tab with the console that records errors, dialogs and requests to other origins."""

import re
from pathlib import Path

from playwright.sync_api import Browser, BrowserContext, ConsoleMessage, Dialog, Locator, Route, expect

# Chromium logs every response with an error status, also one that the page handles.
FAILED_REQUEST = re.compile(r"Failed to load resource: the server responded with a status of (\d+)")


class Tab:
    def __init__(self, browser: Browser | BrowserContext, url: str, screenshots: Path | None) -> None:
        """In a given context, it shares the cookies of that context's tabs."""
        self.url, self.screenshots = url, screenshots
        self.problems: list[str] = []
        # A statement has no record until it is planned.
        self.allowed = [r"401 /v1/whoami", r"404 /v1/queries/console-\w+/(profile|kill)"]
        if isinstance(browser, Browser):
            # Chromium has no option to trust a CA file; the script's own requests verify the certificate.
            browser = browser.new_context(ignore_https_errors=True, viewport={"width": 1360, "height": 860})
            browser.route(lambda target: not target.startswith(f"{url}/"), self._refuse)
        self.context = browser
        self.page = self.context.new_page()
        self.page.on("console", self._on_message)
        self.page.on("pageerror", lambda error: self.problems.append(f"uncaught: {error}"))
        self.page.on("dialog", self._on_dialog)
        self.page.goto(f"{url}/")
        self.editor = self.page.get_by_role("textbox", name="SQL")
        self.result = self.region("Result")

    def _refuse(self, route: Route) -> None:
        self.problems.append(f"request to {route.request.url}")
        route.abort()

    def _on_dialog(self, dialog: Dialog) -> None:
        self.problems.append(f"dialog: {dialog.message}")
        dialog.dismiss()

    def _on_message(self, message: ConsoleMessage) -> None:
        text = message.text
        if failed := FAILED_REQUEST.match(text):
            text = f"{failed[1]} {message.location['url'].removeprefix(self.url)}"
        if message.type == "error" and not any(re.fullmatch(pattern, text) for pattern in self.allowed):
            self.problems.append(f"console: {text}")

    def allow(self, *patterns: str) -> None:
        """Accepts failed requests, given as `STATUS PATH`."""
        self.allowed.extend(patterns)

    def region(self, name: str) -> Locator:
        return self.page.get_by_role("region", name=name, exact=True)

    def button(self, name: str) -> Locator:
        return self.page.get_by_role("button", name=name, exact=True)

    def row(self, region: str, text: str) -> Locator:
        return self.region(region).locator("tbody tr").filter(has_text=text)

    def cell(self, row: Locator, heading: str) -> Locator:
        """A row's cell in the column with this heading."""
        expect(row).to_be_visible()
        headings = row.locator("xpath=ancestor::table").locator("thead th").all_text_contents()
        return row.locator("td").nth(headings.index(heading))

    def submit_login(self, user: str, password: str) -> None:
        self.page.get_by_label("User").fill(user)
        self.page.get_by_label("Password").fill(password)
        self.page.keyboard.press("Enter")

    def log_in(self, user: str, password: str) -> None:
        self.submit_login(user, password)
        expect(self.page.locator(".user")).to_have_text(user)

    def go(self, title: str) -> None:
        self.page.get_by_role("navigation").get_by_role("link", name=title).click()
        expect(self.page).to_have_title(f"{title} · Ancho")

    def write(self, sql: str) -> None:
        self.editor.press("Control+a")
        self.editor.press("Delete")
        self.page.keyboard.insert_text(sql)

    def expect_draft(self, sql: str) -> None:
        expect(self.page.locator(".CodeMirror-code .CodeMirror-line")).to_have_text(sql.split("\n"))

    def download(self) -> bytes:
        with self.page.expect_download() as download:
            self.button("Download").click()
        return download.value.path().read_bytes()

    def start(self, sql: str) -> None:
        self.write(sql)
        self.editor.press("Control+Enter")

    def run(self, sql: str) -> None:
        self.start(sql)
        expect(self.button("Run")).to_be_enabled()

    def screenshot(self, name: str) -> None:
        if self.screenshots:
            for scheme in ("dark", "light"):
                self.page.emulate_media(color_scheme=scheme)
                self.page.screenshot(path=self.screenshots / f"{name}-{scheme}.png", caret="initial")

    def check(self) -> None:
        """Fails if anything was recorded, or if data has become an element."""
        expect(self.page.locator("img:not(.brand img)")).to_have_count(0)
        problems, self.problems = self.problems, []
        assert not problems, problems

"""Chromium, with checks and screenshots of the web UI."""

import os
import shutil

from playwright.sync_api import expect, sync_playwright

from .machine import CACHE

TIMEOUT_MS = 120_000  # far longer than anything here takes
AXE = CACHE / "axe/node_modules/axe-core/axe.min.js"
SERIOUS_FAULTS = """async () => (await axe.run({resultTypes: ["violations"]})).violations
  .filter((it) => ["serious", "critical"].includes(it.impact))
  .map((it) => [it.id, it.nodes[0].html, it.nodes[0].failureSummary])"""
LOOKS = [("phone-dark", "dark", 390), ("phone", "light", 390), ("dark", "dark", 1200), ("light", "light", 1200)]


def chromium():
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=os.environ.get("CHROMIUM") or shutil.which("chromium"))


def picture(page, name: str, is_whole: bool = True) -> None:
    """Checks that the page fits a phone's screen, and that axe-core finds no serious fault in it. With SCREENSHOTS=DIR,
    also saves a screenshot of the whole page or of its first screen, in each theme and width."""
    directory = os.environ.get("SCREENSHOTS")
    page.evaluate(AXE.read_text())
    # Without screenshots, two looks cover both themes and both widths.
    for look, scheme, width in LOOKS if directory else LOOKS[::3]:
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 800})
        faults = page.evaluate(SERIOUS_FAULTS)
        assert not faults, (look, faults)
        if directory:
            page.screenshot(path=f"{directory}/{name}-{look}.png", full_page=is_whole)
        assert page.evaluate("() => document.documentElement.scrollWidth") <= width

"""Opens a page in headless Chromium, with an empty cache, and prints one figure in ms.

browser.py delay URL        of lines that are times: from the print until the line is in the page, median
browser.py until URL ROWS   from the request for the page until a text that this selector matches is drawn, median
"""

import os
import shutil
import statistics
import sys

from playwright.sync_api import Browser, sync_playwright

# Records when each line first appears. Lines that were printed before the page was opened do not count.
DELAYS = """() => new Promise((resolve) => {
  const [opened, seen] = [Date.now(), new Map()];
  new MutationObserver(() => {
    for (const line of document.querySelectorAll(".row .text")) {
      const printed = Number(line.textContent);
      if (printed > opened && !seen.has(printed)) seen.set(printed, Date.now() - printed);
    }
    if (seen.size >= 40) resolve([...seen.values()]);
  }).observe(document.querySelector(".rows"), { childList: true, subtree: true });
})"""

# Waits for an animation frame, so that the time always includes the page's first layout. Otherwise it would do so only
# if the layout happened to come before the text.
FIRST_SIGHT = """rows => new Promise((resolve) => {
  const drawn = () => requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
  const look = () => document.querySelector(rows)?.textContent ? drawn() : setTimeout(look, 5);
  look();
})"""

VISITS = 5


def first_sight(browser: Browser, url: str, rows: str) -> float:
    """Times one visit, in a new browser context with an empty cache."""
    with browser.new_context() as context:
        page = context.new_page()
        page.goto(url, wait_until="commit")
        return page.evaluate(FIRST_SIGHT, rows)


with sync_playwright() as playwright:
    browser = playwright.chromium.launch(executable_path=os.environ.get("CHROMIUM") or shutil.which("chromium"))
    if sys.argv[1] == "delay":
        page = browser.new_page()
        page.goto(sys.argv[2])
        print(statistics.median(page.evaluate(DELAYS)))
    else:
        # Discard the first visit, during which Chromium is still starting up.
        _, *visits = (first_sight(browser, *sys.argv[2:]) for _ in range(1 + VISITS))
        print(statistics.median(visits))

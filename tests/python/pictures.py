"""Screenshots of the web UI, for the suites that use a browser."""

import os


def picture(page, name: str) -> None:
    """Checks that the page fits a phone's screen. With SCREENSHOTS=DIR, also saves light, dark and phone
    screenshots."""
    for look, scheme, width in [("phone", "light", 390), ("dark", "dark", 1200), ("light", "light", 1200)]:
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 800})
        if directory := os.environ.get("SCREENSHOTS"):
            page.screenshot(path=f"{directory}/{name}-{look}.png", full_page=True)
        assert page.evaluate("() => document.documentElement.scrollWidth") <= width

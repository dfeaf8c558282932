"""What a page looks like, for the suites that have a browser."""

import os


def picture(page, name: str) -> None:
    """With SCREENSHOTS=DIR: light, dark, and on a phone. In any case the page must fit a phone."""
    for look, scheme, width in [("phone", "light", 390), ("dark", "dark", 1200), ("light", "light", 1200)]:
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 800})
        if directory := os.environ.get("SCREENSHOTS"):
            page.screenshot(path=f"{directory}/{name}-{look}.png", full_page=True)
        assert page.evaluate("() => document.documentElement.scrollWidth") <= width

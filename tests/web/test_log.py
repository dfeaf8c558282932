"""Tests how the web UI handles log lines: wrapping, copying and terminal cursor movements."""

from playwright.sync_api import expect

from tests.harness.browser import picture


def opened(up, page, script):
    run = up.settled(up.submit("log", [{"name": "a", "run": script}]))["run"]
    page.goto(f"/runs/{run}/steps/a")


def text(page, n):
    return page.locator(f'.row[data-line="{n}"] .text')


def copied(page):
    page.context.grant_permissions(["clipboard-read"])
    page.keyboard.press("Control+c")
    expect(page.locator(".notes")).to_contain_text("Copied")
    return page.evaluate("() => navigator.clipboard.readText()")


def test_long_lines_wrap_and_the_end_is_reached(up, page):
    opened(up, page, "for n in $(seq 3000); do echo $n $(seq $((n % 7 * 50))) end; done")
    expect(text(page, 6)).to_contain_text("300 end")
    viewport = page.get_by_label("Lines")
    assert text(page, 6).bounding_box()["height"] > 100
    assert viewport.evaluate("it => it.scrollWidth <= it.clientWidth")
    picture(page, "wrapped")
    viewport.press("End")
    expect(text(page, 3000)).to_contain_text("end")
    expect(text(page, 3000)).to_be_in_viewport(ratio=1)
    page.goto(f"{page.url}#L1504")
    expect(text(page, 1504)).to_contain_text("end")
    expect(text(page, 1504)).to_be_in_viewport(ratio=1)
    page.get_by_label("Wrap").uncheck()
    expect(text(page, 1504)).to_have_css("height", "20px")
    expect(text(page, 1504)).to_be_in_viewport()


def test_a_selection_is_copied_whole_however_far_it_was_scrolled(up, page):
    opened(up, page, "seq 30000 | sed 's/.*/\x1b[1mline\x1b[0m &/'")
    expect(text(page, 3)).to_have_text("line 3")
    text(page, 3).click(position={"x": 1, "y": 10})
    page.get_by_label("Lines").evaluate("it => it.scrollTo(0, 20 * 25000)")
    expect(text(page, 25010)).to_have_text("line 25010")
    text(page, 25010).click(position={"x": text(page, 25010).bounding_box()["width"] - 1, "y": 10}, modifiers=["Shift"])
    assert copied(page) == "\n".join(f"line {n}" for n in range(3, 25011))

    page.reload()
    expect(text(page, 1)).to_have_text("line 1")
    page.get_by_label("Lines").press("Control+a")
    assert copied(page) == "\n".join(f"line {n}" for n in range(1, 30001))


def test_backspaces_and_cursor_moves_are_applied(up, page):
    frames = r"a 1%%\nb 1%%\n\033[2Aa 50%%\nb 50%%\n\033[2A\033[Ka done\n\033[Kb done\n"
    opened(up, page, rf"printf 'spin -\b|\bok\nlong text\rshort\033[K\nabc\033[2DX\033[3Cz\n{frames}end\n'")
    expect(page.locator(".row .text")).to_have_text(["spin ok", "short", "aXc  z", "a done", "b done", "end"])
    page.goto(f"{page.url}#L6")
    expect(text(page, 6)).to_have_text("a 50%")

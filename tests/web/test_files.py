"""Tests access to individual files in a step's outputs."""

import pytest
from playwright.sync_api import expect

from tests.harness.browser import picture

ODD = "a & b/100% #é?.txt"
SCRIPT = f"""
mkdir -p /out/many '/out/a & b'; cd /out
head -c 30000000 /dev/zero >big.bin
echo odd >'{ODD}'
echo '<html><script>document.title = "ran"</script>' >page.html
echo '<svg xmlns="http://www.w3.org/2000/svg" onload="alert(1)"/>' >picture.svg
printf '\\211PNG\\r\\n\\0' >picture.png
: >empty; ln -s /etc/passwd link
cd many; seq 600 | xargs touch
"""


@pytest.fixture(scope="module")
def run(up):
    return up.settled(up.submit("files", [{"name": "make", "run": SCRIPT, "outputs": ["/out"]}]))["run"]


def file(up, run, path, **query):
    return up.api("GET", f"/v1/runs/{run}/steps/make/file", params={"path": path} | query)


def test_the_api_lists_them_in_pages_and_gives_each(up, run):
    files, query = [], {"limit": 250}
    while query.get("cursor", True):
        answer = up.api("GET", f"/v1/runs/{run}/steps/make/files", params=query).json()
        files, query["cursor"] = files + answer["files"], answer["next_cursor"]
    by_path = {it.pop("path"): it for it in files}
    assert len(files) == len(by_path) == 607
    assert (by_path["out/big.bin"], by_path["out/link"]["link"]) == ({"bytes": 30_000_000}, "/etc/passwd")
    assert file(up, run, "out/big.bin").content == bytes(30_000_000)
    assert [file(up, run, path).text for path in [f"/out/{ODD}", "./out/empty"]] == ["odd\n", ""]
    assert [file(up, run, path).status_code for path in ["out/link", "out/many", "../x", ""]] == [400, 404, 404, 404]


@pytest.mark.short
def test_none_has_a_type_that_a_browser_runs(up, run):
    for name, query, kind, how in [
        ("page.html", {}, "text/plain", "inline"),
        ("picture.svg", {}, "text/plain", "inline"),
        ("picture.png", {}, "image/png", "inline"),
        ("big.bin", {}, "application/octet-stream", "attachment"),
        ("page.html", {"download": "true"}, "application/octet-stream", "attachment"),
    ]:
        headers = file(up, run, f"out/{name}", **query).headers
        assert [headers[key].split(";")[0] for key in ["Content-Type", "Content-Disposition"]] == [kind, how]
        assert headers["X-Content-Type-Options"] == "nosniff"


@pytest.mark.short
def test_the_page_opens_and_downloads_one(page, run):
    page.goto(f"/runs/{run}/steps/make")
    expect(page.locator(".files tbody tr")).to_have_count(20)
    picture(page, "files")
    with page.expect_download() as download:
        page.get_by_label(f"Download out/{ODD}").press("Enter")
    assert download.value.path().read_text() == "odd\n"
    page.get_by_role("link", name="All files").click()
    page.get_by_role("link", name="Next files").click()
    page.get_by_role("link", name="out/page.html", exact=True).click()
    expect(page.locator("body")).to_contain_text("<script>")
    assert page.title() != "ran"

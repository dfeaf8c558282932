"""Tests the pages of a repository's runs, whose steps run the real pytest."""

import json
import re
import subprocess

import pytest
from playwright.sync_api import expect

from tests.harness import until
from tests.harness.browser import picture

from .user import User, signed_in, tab

PRICES = '''
def total(cents, count, percent_off):
    """The price of an order in cents."""
    return {}
'''
RIGHT, WRONG = "cents * count * (100 - percent_off) // 100", "cents * (100 - percent_off) // 100 * count"
TESTS = """
import pytest
from prices import total

@pytest.mark.parametrize("cents", range(199, 3000, 100))
def test_one_item(cents):
    assert total(cents, 1, 0) == cents

@pytest.mark.parametrize("cents", range(199, 2800, 100))
def test_discount_is_rounded_once(cents):
    assert total(cents, 10, 10) == cents * 9
"""
# The step `package` waits while the commit has the file `hold`.
PACKAGE = "tar -cvf /shop.tar *.py; [ ! -e hold ] || { echo 'signing shop.tar'; sleep 600; }"
FAILING = "Round each item's price before the total"


class Shop:
    """A Git repository that a `longshore up` polls."""

    def __init__(self, home, image):
        self.up, self.folder = User(home).up(), home / "acme/shop"
        test = {"matrix": {"locale": ["en", "de", "ja"]}, "reports": {"junit": "junit.xml"}, "keep_going": True}
        steps = [
            {"name": "install", "run": "python --version"},
            {"name": "lint", "from": "install", "run": "python -m compileall ."},
            {"name": "test", "from": "install", "run": "python -m pytest --color=yes --junitxml=junit.xml"} | test,
            {"name": "package", "from": "install", "needs": ["lint", "test"], "run": PACKAGE, "outputs": ["/shop.tar"]},
        ]
        defaults = {"image": image, "sources": [{"path": ".", "target": "/src"}], "workdir": "/src"}
        (self.folder / ".longshore").mkdir(parents=True)
        self.git("init", "--initial-branch", "main")
        self.commit(
            "Add the pipeline",
            {".longshore/ci.json": json.dumps({"name": "ci", "on": "push", "defaults": defaults, "steps": steps})},
        )
        self.up.cli("repo", "add", str(self.folder), "--poll", "1s")

    def git(self, *args):
        command = ["git", "-c", "user.name=shop-team", "-c", "user.email=team@example.org", *args]
        return subprocess.run(command, cwd=self.folder, check=True, capture_output=True, text=True).stdout.strip()

    def commit(self, title, files):
        for name, text in files.items():
            (self.folder / name).write_text(text)
        self.git("add", ".")
        self.git("commit", "--message", title)
        return self.git("rev-parse", "HEAD")

    def push(self, title, files):
        """Returns the commit's run."""
        query = {"label": f"commit={self.commit(title, files)}"}
        return until("the commit has a run", lambda: self.up.api("GET", "/v1/runs", params=query).json()["runs"])[0]


@pytest.fixture(scope="module")
def shop(tmp_path_factory, with_pytest):
    own = Shop(tmp_path_factory.mktemp("shop"), with_pytest)
    files = {"prices.py": PRICES.format(RIGHT), "test_prices.py": TESTS}
    own.green = own.up.settled(own.push("Give discounts on whole orders", files)["run"])
    own.red = own.up.settled(own.push(FAILING, {"prices.py": PRICES.format(WRONG)})["run"])
    yield own
    own.up.stop()


@pytest.fixture
def page(browser, shop):
    yield from signed_in(browser, shop.up)


def test_the_first_screen_says_which_commit_failed_in_which_step_and_why(shop, page):
    commit = shop.red["labels"]["commit"]
    for name in [commit[:7], shop.red["run"][-8:]]:
        page.goto(f"/runs/{name}")
        assert page.url.endswith(shop.red["run"])
    expect(page.locator("h1")).to_have_text(f"{FAILING} failed")
    for words in ["acme/shop", "ci #2", "main", commit[:10], "by shop-team"]:
        expect(page.locator("#run .meta")).to_contain_text(words)
    expect(page.locator("#run time")).to_have_text(re.compile("just now|ago"))
    expect(page.get_by_label("Steps").locator("[aria-current]")).to_contain_text("failed")
    expect(page.get_by_label("Pages").locator("[aria-current]")).to_have_text("Runs")
    for width in [390, 1200]:
        page.set_viewport_size({"width": width, "height": 800})
        for part in [page.locator("h1"), page.locator(".subject"), page.get_by_label("Cause").locator("li").first]:
            expect(part).to_be_in_viewport(ratio=1)
    expect(page.get_by_label("Cause")).to_contain_text("assert 1790 == (199 * 9)")
    picture(page, "run", is_whole=False)


def test_a_test_that_fails_in_three_steps_is_one_line_until_it_is_opened(shop, page):
    page.goto(f"/runs/{shop.red['run']}")
    tab(page, "Tests")
    expect(page.locator(".cases li")).to_have_count(27)
    expect(page.locator(".cases .label", has_text="3 steps")).to_have_count(27)
    assert page.evaluate("() => document.documentElement.scrollHeight") < 1300
    page.locator(".cases summary").first.click()
    expect(page.locator(".cases .lines").first).to_be_visible()
    expect(page.locator(".cases li").first.locator(".named a", has_text="locale=")).to_have_count(3)


def test_a_running_run_shows_its_log_and_the_list_has_all_commits(shop, page):
    page.goto(f"/runs/{shop.green['run']}")
    expect(page.locator(".row").last).to_contain_text("test_prices.py")
    picture(page, "passed", is_whole=False)

    run = shop.push("Round the total, and sign the package", {"prices.py": PRICES.format(RIGHT), "hold": ""})["run"]
    page.goto(f"/runs/{run}")
    expect(page.locator(".row").last).to_contain_text("signing shop.tar")
    expect(page.locator(".subject")).to_contain_text("package running")
    picture(page, "running", is_whole=False)
    page.get_by_role("link", name="Runs").click()
    expect(page.locator(".runs .title")).to_contain_text(["Round the total", FAILING, "Give discounts"])
    expect(page.locator("main")).not_to_contain_text("default")
    picture(page, "runs")
    shop.up.cli("cancel", run[-8:])

"""Files in a sandbox."""

import hashlib
import os
import random

import pytest
import requests
from e2b import FileType, NotFoundException, SandboxException
from e2b.sandbox.signature import get_signature

from tests.harness import TIMEOUT_S, until

from .fleet import inside, out


@pytest.mark.short
def test_files_are_written_listed_moved_and_removed(box):
    written = box.files.write("a dir/ü&?.txt", "text\r\n")
    assert written.path == "/home/user/a dir/ü&?.txt"
    assert box.files.make_dir("a dir/below") and not box.files.make_dir("a dir/below")
    box.files.rename(written.path, "a dir/below/moved")

    found = [(it.name, it.type) for it in box.files.list("a dir", depth=2)]
    assert found == [("below", FileType.DIR), ("moved", FileType.FILE)]
    info = box.files.get_info("a dir/below/moved")
    assert (info.size, info.owner) == (6, "user")
    assert box.files.read("a dir/below/moved", format="bytes") == b"text\r\n"
    box.files.remove("a dir")
    assert not box.files.exists("a dir")


def test_a_large_file_goes_in_and_comes_out_whole(box):
    data = random.randbytes(20_000_000)
    box.files.write("large", data)
    assert out(box, "sha256sum <large").split()[0] == hashlib.sha256(data).hexdigest()
    assert b"".join(box.files.read("large", format="stream")) == data


def test_what_is_no_file_is_refused_at_once(box):
    with pytest.raises(NotFoundException, match="/home/user/nothing"):
        box.files.read("nothing")
    out(box, "mkfifo pipe")
    for path in ["/tmp", "pipe", "/dev/zero"]:
        with pytest.raises(SandboxException):
            box.files.read(path)


def test_a_watcher_tells_of_changes(box):
    box.files.make_dir("watched")
    watcher, seen = box.files.watch_dir("watched", recursive=True), set()
    out(box, "touch watched/a && rm watched/a")

    def has_both():
        seen.update((it.name, it.type.value) for it in watcher.get_new_events())
        return {("a", "create"), ("a", "remove")} <= seen

    until("both changes are told", has_both)
    watcher.stop()


@pytest.mark.short
def test_files_need_the_token_of_their_sandbox(create):
    box, other = create(), create()
    box.files.write("mine", "text")
    assert inside(box, "GET", "/files?path=mine").text == "text"
    assert inside(box, "GET", "/files?path=mine", {"X-Access-Token": other._envd_access_token}).status_code == 401


def test_a_signed_address_serves_its_file_as_its_user(box):
    signature = get_signature("signed", "write", None, box._envd_access_token)["signature"]
    url = os.environ["E2B_SANDBOX_URL"] + "/files"

    def write(path):
        query = {"path": path, "signature": signature}
        return requests.post(url, "text", params=query, auth=("root", ""), timeout=TIMEOUT_S).status_code

    assert (write("signed"), write("other")) == (200, 401)
    assert box.files.get_info("signed").owner == "user"

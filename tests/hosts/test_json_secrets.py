"""The values inside a secret that is JSON are masked by themselves."""

import base64
import json
import secrets

import pytest


@pytest.mark.short
@pytest.mark.parametrize("indent", [None, 2])
def test_the_values_of_a_service_account_are_masked(user, indent):
    hidden = [secrets.token_hex(20) for _ in range(4)]
    account = {
        "type": "service_account",
        "private_key_id": hidden[0],
        "private_key": f"{hidden[1]}\n{hidden[2]}\n",
        "nested": [json.dumps({"password": f"é{hidden[3]}"})],
    }
    encoded = base64.b64encode(hidden[0].encode()).decode()
    printed = f"{hidden[0]} {hidden[1]} {hidden[2]} é{hidden[3]} {encoded} service_account"
    user.env["ACCOUNT"] = json.dumps(account, indent=indent)
    user.run({"secrets": ["ACCOUNT"], "run": f"echo {printed}"})
    assert "*** *** *** *** *** service_account" in user.ok("logs", "last", "s")

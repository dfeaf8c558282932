<?xml version="1.0" encoding="utf-8"?><testsuites name="pytest tests"><testsuite name="pytest" errors="2" failures="2" skipped="0" tests="6" time="0.115" timestamp="2026-12-31T20:28:01.808188+00:00"><testcase classname="" name="test_broken" time="0.000"><error message="collection failure">ImportError while importing test module '/src/test_broken.py'.
Hint: make sure your test modules/packages have valid Python names.
Traceback:
/lib/python3.11/importlib/__init__.py:126: in import_module
    return _bootstrap._gcd_import(name[level:], package, level)
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
test_broken.py:1: in &lt;module&gt;
    import nothing
E   ModuleNotFoundError: No module named 'nothing'</error></testcase><testcase classname="test_port" name="test_passes" time="0.000" /><testcase classname="test_port" name="test_wavers" time="0.001" /><testcase classname="test_port" name="test_wavers" time="0.000" /><testcase classname="test_port" name="test_fails" time="0.000" /><testcase classname="test_port" name="test_fails" time="0.001" /><testcase classname="test_port" name="test_fails" time="0.001"><failure message="AssertionError: never&#10;assert False">E   AssertionError: never
    assert False</failure></testcase><testcase classname="test_port" name="test_fails_twice" time="0.001"><failure message="AssertionError: no port&#10;assert False">E   AssertionError: no port
    assert False</failure></testcase><testcase classname="test_port" name="test_fails_twice" time="0.000"><error message="failed on teardown with &quot;OSError: still open&quot;">E   OSError: still open</error></testcase></testsuite></testsuites>
<?xml version="1.0" encoding="utf-8"?>
<testsuites>
	<testsuite name="a" time="0.008738" disabled="0" errors="0" tests="1" failures="1" skipped="0">
		<testcase name="works" time="0.006204" classname="test" failure="no port">
			<failure type="testCodeFailure" message="no port">
[Error [ERR_TEST_FAILURE]: no port] { code: 'ERR_TEST_FAILURE', failureType: 'testCodeFailure', cause: [Error: no port] }
			</failure>
		</testcase>
	</testsuite>
	<testsuite name="b" time="0.000850" disabled="0" errors="0" tests="1" failures="0" skipped="0">
		<testcase name="works" time="0.000333" classname="test"/>
	</testsuite>
	<testcase name="later" time="0.000259" classname="test" failure="not written">
		<skipped type="todo" message="true"/>
		<failure type="testCodeFailure" message="not written">
[Error [ERR_TEST_FAILURE]: not written] { code: 'ERR_TEST_FAILURE', failureType: 'testCodeFailure', cause: [Error: not written] }
		</failure>
	</testcase>
	<testcase name="db" time="0.000734" classname="test" failure="failed running after hook">
		<failure type="hookFailed" message="failed running after hook">
[Error [ERR_TEST_FAILURE]: failed running after hook] { code: 'ERR_TEST_FAILURE', failureType: 'hookFailed', cause: [Error: still open] }
		</failure>
	</testcase>
	<!-- tests 3 -->
	<!-- suites 3 -->
	<!-- pass 1 -->
	<!-- fail 1 -->
	<!-- cancelled 0 -->
	<!-- skipped 0 -->
	<!-- todo 1 -->
	<!-- duration_ms 532.233593 -->
</testsuites>

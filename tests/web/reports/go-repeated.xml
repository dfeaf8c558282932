<?xml version="1.0" encoding="UTF-8"?>
<testsuites tests="7" errors="1" failures="3">
	<testsuite name="app" tests="6" failures="3" errors="0" id="0" time="0.010" timestamp="2026-12-31T20:28:19Z">
		<testcase name="TestPasses" classname="app" time="0.000"></testcase>
		<testcase name="TestFails" classname="app" time="0.000">
			<failure message="Failed"><![CDATA[    port_test.go:9: never]]></failure>
		</testcase>
		<testcase name="TestWavers" classname="app" time="0.000">
			<failure message="Failed"><![CDATA[    port_test.go:12: not yet]]></failure>
		</testcase>
		<testcase name="TestPasses" classname="app" time="0.000"></testcase>
		<testcase name="TestFails" classname="app" time="0.000">
			<failure message="Failed"><![CDATA[    port_test.go:9: never]]></failure>
		</testcase>
		<testcase name="TestWavers" classname="app" time="0.000"></testcase>
	</testsuite>
	<testsuite name="app/broken" tests="1" failures="0" errors="1" id="1" time="0.000" timestamp="2026-12-31T20:28:19Z">
		<testcase name="[build failed]" classname="app/broken" time="0.000">
			<error message="Build error"><![CDATA[broken/broken_test.go:2:16: cannot use "80" (untyped string constant) as int value in variable declaration]]></error>
		</testcase>
	</testsuite>
</testsuites>

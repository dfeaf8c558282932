<?xml version="1.0" encoding="UTF-8"?>
<testsuites tests="4" failures="0" disabled="1" errors="0" time="0" timestamp="2026-12-31T20:28:00.665" name="AllTests">
  <testsuite name="Port" tests="3" failures="0" disabled="1" skipped="1" errors="0" time="0" timestamp="2026-12-31T20:28:00.665">
    <testcase name="Passes" file="port.cc" line="2" status="run" result="completed" time="0" timestamp="2026-12-31T20:28:00.665" classname="Port" />
    <testcase name="DISABLED_Off" file="port.cc" line="3" status="notrun" result="suppressed" time="0" timestamp="1970-01-01T00:00:00.000" classname="Port" />
    <testcase name="Waits" file="port.cc" line="4" status="run" result="skipped" time="0" timestamp="2026-12-31T20:28:00.665" classname="Port">
      <skipped message="port.cc:4&#x0A;not now"><![CDATA[port.cc:4
not now]]></skipped>
    </testcase>
  </testsuite>
  <testsuite name="Db" tests="1" failures="0" disabled="0" skipped="0" errors="0" time="0" timestamp="2026-12-31T20:28:00.665">
    <testcase name="Reads" file="port.cc" line="8" status="run" result="completed" time="0" timestamp="2026-12-31T20:28:00.665" classname="Db" />
  </testsuite>
</testsuites>

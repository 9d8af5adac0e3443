<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="squall" tests="18" skipped="5" failures="3" errors="0">
    <testsuite name="chaos (raft-rs)" tests="8" skipped="3" errors="0" failures="1">
        <properties>
            <property name="seeds" value="0..10000"/>
            <property name="runs" value="10000"/>
            <property name="digest" value="00000000000000aa"/>
        </properties>
        <testcase name="linearizable" classname="chaos"/>
        <testcase name="election-safety" classname="chaos">
            <skipped message="not tested: this check had nothing to verify in any of the 10000 runs"/>
        </testcase>
        <testcase name="lease" classname="chaos">
            <skipped message="not tested: this check had nothing to verify in any of the 10000 runs"/>
        </testcase>
        <testcase name="sut" classname="chaos"/>
        <testcase name="coverage two-leaders-at-once" classname="chaos"/>
        <testcase name="coverage joint-survives-leader" classname="chaos">
            <skipped message="joint-survives-leader was not reached in 10,000 runs"/>
        </testcase>
        <testcase name="decided" classname="chaos">
            <failure message="1 run: the budget &lt;img src=x&gt; | was spent" type="inconclusive">1 run: the budget &lt;img src=x&gt; | was spent
squall run chaos --seed 41 --set limits.duration=20s</failure>
        </testcase>
        <testcase name="determinism" classname="chaos"/>
    </testsuite>
    <testsuite name="lease-read (raft-rs)" tests="9" skipped="2" errors="0" failures="2">
        <properties>
            <property name="seeds" value="0..10000"/>
            <property name="runs" value="10000"/>
            <property name="digest" value="00000000000000aa"/>
        </properties>
        <testcase name="linearizable" classname="lease-read">
            <failure message="linearizable/stale-read in 31 runs" type="linearizable/stale-read">linearizable/stale-read in 31 runs
c2 read x and got `&lt;img src=x&gt;` | 3 at 1.500s ```
c3.1  put x 7   invoked 0.900s  ok 0.905s
c2.1  get x     -&gt; 3
squall inspect traces/lease-read-2417739004.jsonl.zst --why
squall shrink traces/lease-read-2417739004.jsonl.zst
squall corpus add traces/lease-read-2417739004.jsonl.zst --expect pass
squall run lease-read --seed 2417739004</failure>
        </testcase>
        <testcase name="election-safety" classname="lease-read">
            <skipped message="not tested: this check had nothing to verify in any of the 10000 runs"/>
        </testcase>
        <testcase name="lease" classname="lease-read">
            <skipped message="not tested: this check had nothing to verify in any of the 10000 runs"/>
        </testcase>
        <testcase name="sut" classname="lease-read"/>
        <testcase name="simulator" classname="lease-read">
            <failure message="simulator/panicked in 3 runs" type="simulator/panicked">simulator/panicked in 3 runs
index out of bounds
c3.1  put x 7   invoked 0.900s  ok 0.905s
c2.1  get x     -&gt; 3
squall inspect traces/lease-read-2417739004.jsonl.zst --why
squall shrink traces/lease-read-2417739004.jsonl.zst
squall corpus add traces/lease-read-2417739004.jsonl.zst --expect pass
squall run lease-read --seed 2417739004</failure>
        </testcase>
        <testcase name="coverage two-leaders-at-once" classname="lease-read"/>
        <testcase name="coverage joint-survives-leader" classname="lease-read"/>
        <testcase name="decided" classname="lease-read"/>
        <testcase name="determinism" classname="lease-read"/>
    </testsuite>
    <testsuite name="sweep" tests="1" skipped="0" errors="0" failures="0">
        <properties>
            <property name="note" value="not tested (nothing to check): election-safety, lease"/>
            <property name="squall" value="0.1.0"/>
            <property name="build" value="fedcba9876543210"/>
            <property name="system" value="raft-rs"/>
            <property name="system-version" value="0.7.0"/>
            <property name="manifest" value="0123456789abcdef"/>
            <property name="digest" value="00000000000000bb"/>
        </properties>
        <testcase name="complete" classname="sweep"/>
    </testsuite>
</testsuites>

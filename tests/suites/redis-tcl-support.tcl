# Support for Redis's Tcl tests. redis-tcl.sh has them read this file after their own support files, and before the units.

# ---- What the adapted tests call ----

# The memory that the maxmemory of a cache limits: the data, without buffers of clients and without what waits for the disk.
proc limited_memory {} {
    set info [r info memory]
    return [expr {[getInfoProperty $info used_memory_dataset] - [getInfoProperty $info mem_not_counted_for_evict]}]
}

# An empty database that has its table of slots. The first key makes that table, which is larger than the room that tests leave.
proc empty_database {} {
    r config set maxmemory 0
    r flushall
    # A checkpoint follows each flush, and would free the table of an empty database again.
    r raft.snapshot
    # Each Region has its own table, so a sharded server needs keys of many slots.
    for {set key 0} {$key < ([info exists ::env(SHARDED)] ? 64 : 1)} {incr key} {
        r set $key 1
        r del $key
    }
}

# Asserts a condition that may take a moment to become true, for ten seconds at most.
proc assert_soon {condition} {
    uplevel 1 [list wait_for_condition 1000 10 $condition else [list fail "never true: $condition"]]
}

# Waits until PING is answered like `pattern`, for ten seconds at most. The test's own assertions follow.
proc await_ping {pattern} {
    for {set tries 0} {$tries < 1000} {incr tries} {
        catch {r ping} answer
        if {[string match $pattern $answer]} {return}
        after 10
    }
}

# The servers listen on the loopback address only. Tests pass over their checks from outside if the host has no other address.
proc get_nonloopback_addr {} {
    return ""
}

# ---- No test waits for ever ----

# The longest wait for a reply, and the longest test. Beyond them the test fails, and its unit goes on.
set ::most_reply_seconds 20
set ::most_test_seconds 300
set ::deadline Inf

rename ::redis::redis_read_reply ::redis::read_reply_unchanged
proc ::redis::redis_read_reply {id fd} {
    if {[clock seconds] > $::deadline} {error "assertion:the test takes more than $::most_test_seconds seconds"}
    if {[chan pending input $fd] == 0} {
        set timer [after [expr {$::most_reply_seconds * 1000}] {set ::reply missing}]
        fileevent $fd readable {set ::reply arrived}
        vwait ::reply
        fileevent $fd readable {}
        after cancel $timer
        if {$::reply eq "missing"} {error "assertion:no reply within $::most_reply_seconds seconds"}
    }
    read_reply_unchanged $id $fd
}

# ---- Switches of Redis's insides ----

# Tests use these to hold Redis still, or to choose between its ways of doing the same. The rest of such a test applies without them.
set ::switches {
    "debug config-rewrite-force-all" "debug dict-resizing *" "debug pause-cron *" "debug reply-copy-avoidance *" "debug replybuffer *"
    "debug set-disable-deny-scripts *" "pfdebug simd *" "config set appendonly no" "config set repl-rdb-channel *"
}

rename ::redis::__dispatch__raw__ ::redis::dispatch_unchanged
proc ::redis::__dispatch__raw__ {id method argv} {
    if {[string tolower $method] in {config debug pfdebug}} {
        set command [string tolower [join [list $method {*}$argv]]]
        if {[search_pattern_list $command $::switches true]} {
            return [dispatch_unchanged $id debug [list log "passed over: $command"]]
        }
        note_setting [lindex $::redis::addr($id) 1] $method $argv
    }
    uplevel 1 [list ::redis::dispatch_unchanged $id $method $argv]
}

# ---- Slots move between the tests ----

set ::moves 0

# Moves one half of the slots to another of the four Regions, if MOVING is set. Within a test, a move would be a matter of luck: tests
# count on milliseconds, on WATCH, and on the order of a hash's fields.
proc move_slots {} {
    if {$::env(MOVING) eq "" || [llength $::servers] == 0} {return}
    set operator [redis [srv 0 host] [srv 0 port]]
    set half [expr {[incr ::moves] % 2}]
    $operator raft.shard move [expr {$half * 8192}]-[expr {$half * 8192 + 8191}] [expr {($::moves / 2 + 2 * $half) % 4 + 1}]
    wait_for_condition 12000 5 {[string match "*is balanced*" [$operator raft.shard status]]} else {fail [$operator raft.shard status]}
    $operator close
}

# ---- A test that fails does not disturb the next one ----

# The value of each setting, by port and by the command that sets it. It follows the tests' commands: asking would disturb them.
set ::settings {}

proc note_setting {port method argv} {
    set values [lassign $argv subcommand]
    switch -nocase "$method $subcommand" {
        "config set" {foreach {name value} $values {dict set ::settings $port [list config set $name] $value}}
        "debug set-active-expire" {dict set ::settings $port {debug set-active-expire} [lindex $values 0]}
    }
}

# Runs the code of a server that has just started, and keeps its error: Redis's start_server would end the whole unit.
proc run_on_new_server {code} {
    catch {
        dict unset ::settings [srv 0 port]
        note_setting [srv 0 port] debug {set-active-expire 1}
        note_setting [srv 0 port] config [list set {*}[r config get *]]
    }
    if {[catch {uplevel 1 $code} error] == 1} {set ::kept_error [list $error $::errorInfo]}
}

# An error fails the test around the server. If there is none, it is reported by itself, and the unit goes on with its next server.
rename start_server start_server_unchanged
proc start_server {options {code undefined}} {
    if {$code eq "undefined"} {return [uplevel 1 [list start_server_unchanged $options]]}
    uplevel 1 [list start_server_unchanged $options [list run_on_new_server $code]]
    if {![info exists ::kept_error]} {return}
    lassign $::kept_error error trace
    unset ::kept_error
    if {$::cur_test ne ""} {error $error $trace}
    send_data_packet $::test_server_fd err $trace
}

proc id_of_r {} {
    return [regexp -inline {[0-9]+$} [srv 0 client]]
}

# Whether the connection of `r` speaks RESP3, and whether it returns raw replies.
proc way_of_talking {} {
    return [list $::redis::testing_resp3([id_of_r]) [r readingraw]]
}

# Gives `r` a new connection that talks this way, and puts the settings back. Its handle stays, because tests keep it in variables.
proc tidy_up {way settings} {
    set id [id_of_r]
    catch {close $::redis::fd($id)}
    set ::redis::fd($id) {}
    r deferred 0
    r readraw 0
    set ::redis::testing_resp3($id) 0
    if {!$::singledb} {r select 9}
    dict for {command value} [dict get $settings [srv 0 port]] {
        if {[dict get $::settings [srv 0 port] $command] ne $value} {catch {r {*}$command $value}}
    }
    lassign $way resp3 readraw
    if {$resp3} {r hello 3}
    r readraw $readraw
}

# A test that fails may leave its connection blocked or in the middle of a reply, and the settings as it needed them.
rename test test_unchanged
proc test {args} {
    move_slots
    set failed $::num_failed
    set settings $::settings
    if {[catch way_of_talking way]} {set way {0 0}}
    set ::deadline [expr {[clock seconds] + $::most_test_seconds}]
    uplevel 1 [list test_unchanged {*}$args]
    set ::deadline Inf
    if {$::num_failed > $failed} {catch {tidy_up $way $settings}}
}

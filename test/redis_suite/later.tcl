# Loaded into the suites of Redis 8 and Valkey 9 by scripts/check redis-suite.

# Leaves out tests of replication that lack its tag, and tests that would connect to a fixed port,
# where another server may listen. Cleans up after a failure, so that it does not spread.
rename test suite_test
proc test {name code args} {
    set replicates {(replicaof|slaveof) |attach_to_replication_stream}
    if {[regexp -nocase "$replicates|migrate\\W+127.0.0.1\\W+\\d" $code]} {
        send_data_packet $::test_server_fd ignore "$name: needs another server"
        return
    }
    set failures $::num_failed
    set sockets [chan names sock*]
    uplevel 1 [list suite_test $name $code {*}$args]
    if {$::num_failed == $failures || [llength $::servers] == 0} { return }
    catch {lappend sockets [[srv client] channel]}
    foreach socket [chan names sock*] {
        if {$socket ni $sockets} { catch {close $socket} }
    }
    if {[regexp {\sr multi} $code]} { catch {r discard} }
    if {[regexp -nocase {set-active-expire 1} $code]} {
        catch {exec redis-cli -h $::host -p $::port debug set-active-expire 1}
    }
}

# These files ask for a server of their own only because they need a fresh one, which they get.
rename start_server suite_start_server
proc start_server {options code} {
    if {[regexp {/(acl|acl-v2|info|pubsubshard|hashexpire|hash-field-expire)\.tcl} $::curfile]
        && [llength $::servers] == 0
        && ![dict exists $options overrides]
        && ![regexp {start_server.*(replicaof|slaveof) } $code]} {
        set options [string map {{"external:skip"} {} external:skip {}} $options]
    }
    tailcall suite_start_server $options $code
}

# A message that never arrives fails its test, instead of stopping the file.
namespace eval [expr {[namespace exists ::valkey] ? "::valkey" : "::redis"}] {
    rename __method__read suite_read
    proc __method__read {id fd} {
        if {[chan pending input $fd] == 0} {
            set timer [after [expr {5000 + $::env(PATIENCE_MS)}] {set ::is_readable 0}]
            fileevent $fd readable {set ::is_readable 1}
            vwait ::is_readable
            fileevent $fd readable {}
            after cancel $timer
            if {!$::is_readable} { error "assertion:no reply has arrived" }
        }
        suite_read $id $fd
    }
}

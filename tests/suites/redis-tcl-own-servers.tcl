# Support for the units that start their own servers; redis-tcl.sh has them read it after their own support files.

# The memory that the maxmemory of a cache limits: the data, without buffers of clients and without what waits for the disk.
proc limited_memory {} {
    set info [r info memory]
    return [expr {[getInfoProperty $info used_memory_dataset] - [getInfoProperty $info mem_not_counted_for_evict]}]
}

# An empty database that has its table of slots. The first key makes that table, which is larger than the room that tests leave.
proc empty_database {} {
    r config set maxmemory 0
    r flushall
    r set first 1
    r del first
}

# Asserts a condition that may take a moment to become true, for ten seconds at most.
proc assert_soon {condition} {
    uplevel 1 [list wait_for_condition 1000 10 $condition else [list fail "never true: $condition"]]
}

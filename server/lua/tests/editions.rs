//! Released editions never change. The later ones are fair to long strings and long loops.

use crate::replies::reply_to;
use lua::{Edition, Lua};

/// Pins the order of long keys, fuel, memory, the globals and addresses to those of the first release.
#[test]
fn the_first_edition_stays_as_it_is() {
    let mut lua = Lua::of(Edition::First);
    for (script, expected) in [
        (
            "local t={} for i=1,6 do t[('x'):rep(40)..i..('y'):rep(40*i)]=i end local r={} for _,i in pairs(t) do r[#r+1]=i end return r",
            "[6 5 2 4 1 3]",
        ),
        (
            "local s='' for i=1,2000 do s=s..string.format('%5d',i) local t={s} end redis.log(0,'x') redis.call('mget','a1','a2') \
             return {math.floor(os.clock()*2e8+.5),collectgarbage('count')*1024}",
            "[553187 69807]",
        ),
        (
            "local r={} for k in pairs(_G) do r[#r+1]=k end return table.concat(r,' ',1,8)",
            "\"string xpcall __redis__err__handler tostring gcinfo os unpack getfenv\"",
        ),
        ("return tostring({})", "\"table: 0x00008970\""),
    ] {
        // A state of another edition on the same thread leaves no trace.
        reply_to(&mut Lua::new(), script);
        assert_eq!(reply_to(&mut lua, script), expected, "{script}");
    }
}

/// Pins the second edition's behaviour to that of release 0.4.0.
#[test]
fn the_second_edition_stays_as_it_is() {
    let mut lua = Lua::of(Edition::Second);
    for (script, expected) in [
        (
            "local r={} for k in pairs(cjson) do r[#r+1]=k end return table.concat(r,' ',1,4)",
            "\"_NAME encode decode_max_depth _VERSION\"",
        ),
        ("return tostring({})", "\"table: 0x00008990\""),
        (
            "local t=cjson.new().encode(setmetatable(cjson.decode('[]'),{__is_cjson_array=true})) \
             return {t,math.floor(os.clock()*1e8+.5),collectgarbage('count')*1024}",
            "[\"{}\" 303 28404]",
        ),
    ] {
        assert_eq!(reply_to(&mut lua, script), expected, "{script}");
    }
}

/// Milliseconds of work that a script counts.
fn work_ms(body: &str) -> u64 {
    let reply = reply_to(&mut Lua::new(), &format!("{body} return os.clock() * 1000"));
    reply.parse().expect(&reply)
}

#[test]
fn long_strings_that_differ_in_one_place_cost_no_more_than_others() {
    for place in [0, 7, 64, 70, 500, 994] {
        let similar = format!(
            "local t, head, tail = {{}}, ('x'):rep({place}), ('x'):rep(994 - {place}) \
             for i = 100001, 106000 do t[head .. i .. tail] = true end \
             for i = 100001, 106000 do assert(t[head .. i .. tail]) end"
        );
        assert!(work_ms(&similar) < 50, "{place}");
    }
}

/// The reply is that of redis-server.
#[test]
fn keys_of_usual_lengths_have_the_order_of_redis() {
    let script = "local t={} for i=1,9 do t['3f2504e0-4f89-11d3-9a0c-0305e82c33'..i..i]=i end \
                  local r={} for _,i in pairs(t) do r[#r+1]=i end return r";
    assert_eq!(reply_to(&mut Lua::new(), script), "[4 7 6 1 3 5 9 8 2]");
}

#[test]
fn the_long_body_of_a_loop_counts() {
    let body = "x = x + 1 ".repeat(800);
    let straight = format!("local x = 0 for i = 1, 10000 do {body} end");
    assert!(work_ms(&straight) >= 10);
    assert!(work_ms(&format!("coroutine.wrap(function() {straight} end)()")) >= 10);
}

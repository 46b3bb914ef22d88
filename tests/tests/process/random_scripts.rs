//! Random scripts through three nodes that were started at different times: whatever a script asks Lua for, all nodes must do the same.

use std::net::{Ipv4Addr, SocketAddr};
use std::str::FromStr;

use rand::seq::{IndexedMutRandom as _, IndexedRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tests::process::{Client, Cluster, Server, wait_for_equal_digests};

/// Scripts after each restart, unless the environment's SCRIPTS says how many.
const SCRIPTS: u32 = 300;

/// The seed of the scripts, unless the environment sets SEED.
const SEED: u64 = 1;

/// Most statements of one script.
const MOST_STATEMENTS: u32 = 5;

/// What scripts are made of; `$n` is a small number. Most ask for what differs between processes in Lua as it comes: addresses, the order
/// of tables, what garbage was collected, clocks, chance.
const STATEMENTS: &[&str] = &[
    "for i = 1, $n do redis.call('rpush', 'list', i * $n) end",
    "local t = {} for i = 1, $n do t['name' .. i * $n] = i end for k, v in pairs(t) do redis.call('rpush', 'names', k .. v) end",
    "local t = {} for i = 1, $n do t[{}] = i t[function() end] = -i end for _, v in pairs(t) do redis.call('rpush', 'objects', v) end",
    "redis.call('rpush', 'addresses', tostring({}), tostring(redis.call), tostring(function() end))",
    "local t = setmetatable({}, {__mode = 'k'}) for i = 1, 100 * $n do t[{}] = i end local left = 0 for _ in pairs(t) do left = left + 1 end \
     redis.call('rpush', 'weak', left)",
    "redis.call('rpush', 'garbage', collectgarbage('count'))",
    "redis.call('rpush', 'random', math.random(), math.random($n))",
    "math.randomseed($n) redis.call('rpush', 'random', math.random(1000))",
    "redis.call('rpush', 'time', os.clock(), unpack(redis.call('time')))",
    "redis.call('set', 'expires' .. $n, $n, 'px', 10 * $n)",
    "redis.call('xadd', 'stream', '*', 'n', $n)",
    "redis.call('zadd', 'scores', math.exp(math.random()) / $n, math.sin($n))",
    "redis.call('sadd', 'set', $n, 'm' .. $n) redis.call('rpush', 'members', unpack(redis.call('smembers', 'set')))",
    "redis.call('sadd', 'set', $n, 'm' .. $n) redis.call('rpush', 'members', redis.call('spop', 'set'))",
    "redis.call('hset', 'hash', math.random(50), $n) redis.call('rpush', 'fields', unpack(redis.call('hgetall', 'hash')))",
    "redis.call('set', 'key', redis.call('randomkey') or '') redis.call('rpush', 'keys', unpack(redis.call('scan', 0)[2]))",
    "redis.call('rpush', 'json', cjson.encode({a = $n, b = {1, $n}, ['k' .. $n] = {x = 1 / $n}}), cmsgpack.pack({a = $n, b = 'b', c = 1 / $n}))",
    "local _, what = pcall(function() redis.call('rpush', 'list', $n) error({}) end) redis.call('rpush', 'errors', tostring(what))",
    "redis.call('rpush', 'list', $n) redis.call('rpush', 'errors', redis.pcall('incr', 'list').err)",
    "local _, what = pcall(function() string.seen = (string.seen or 0) + 1 return string.seen end) redis.call('rpush', 'errors', tostring(what))",
    "if math.random(10) == 1 then error('in the middle') end",
    "if math.random(10) == 1 then redis.call('set', 'text', 'x') redis.call('incr', 'text') end",
    "redis.call('del', 'list', 'names', 'objects', 'members', 'fields', 'keys')",
];

fn script(random: &mut ChaCha8Rng) -> String {
    let mut script = String::new();
    for _ in 0..random.random_range(1..=MOST_STATEMENTS) {
        let statement = STATEMENTS.choose(random).expect("there are some");
        let statement = statement.replace("$n", &random.random_range(1..30).to_string());
        script += &match random.random_range(0..4) {
            0 => format!("pcall(function() {statement} end)\n"),
            1 => format!("for round = 1, 3 do {statement} end\n"),
            _ => format!("do {statement} end\n"),
        };
    }
    script + "return redis.call('dbsize')"
}

fn from_environment<T: FromStr>(name: &str) -> Option<T> {
    std::env::var(name).ok()?.parse().ok()
}

#[test]
fn random_scripts_do_the_same_on_nodes_of_any_age() {
    let count = from_environment("SCRIPTS").unwrap_or(SCRIPTS);
    let seed = from_environment("SEED").unwrap_or(SEED);
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut cluster = Cluster::start(&[]);
    let addresses: Vec<SocketAddr> = cluster
        .ports()
        .into_iter()
        .map(|port| (Ipv4Addr::LOCALHOST, port).into())
        .collect();
    println!("seed {seed}");
    let mut failed = 0;
    for restarted in 0..3 {
        cluster.nodes[restarted].kill_and_restart();
        cluster.wait_until_all_have_everything();
        let mut clients: Vec<Client> = cluster.nodes.iter().map(Server::client).collect();
        for _ in 0..count {
            let script = script(&mut random);
            let client = clients.choose_mut(&mut random).expect("there are three");
            let reply = client.call(&["EVAL", &script, "0"]).expect("a reply");
            let text = reply.as_str().unwrap_or_default();
            assert!(!text.contains("compiling"), "{text}: {script}");
            failed += u32::from(reply.is_error());
        }
        wait_for_equal_digests(&addresses);
    }
    println!("{failed} of {} scripts ended with an error", 3 * count);
    assert!(failed < count, "most are to do something");
}

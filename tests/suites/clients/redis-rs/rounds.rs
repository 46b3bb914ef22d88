//! The cluster client of redis-rs in rounds: `rounds NAME PORT...`. See `tests/suites/sharding/programs.py`.

use std::thread::sleep;
use std::time::Duration;

use redis::cluster::{ClusterClient, ClusterConnection};
use redis::{Cmd, RedisResult};

const LISTS: u64 = 16;

fn main() {
    let mut args = std::env::args().skip(1);
    let name = args.next().expect("rounds NAME PORT...");
    let nodes = args.map(|port| format!("redis://127.0.0.1:{port}"));
    let client = ClusterClient::new(nodes).expect("addresses");
    let mut connection = client.get_connection().expect("a connection");
    for number in 0.. {
        match round(&mut connection, &name, number) {
            Ok(read) if read == Some(number) => println!("{number} ok"),
            Ok(read) => println!("{number} wrong it reads {read:?}"),
            Err(error) if error.is_io_error() => {
                println!("{number} error broken connection: {error}");
            }
            Err(error) => println!("{number} error {error}"),
        }
        sleep(Duration::from_millis(10));
    }
}

/// Returns what it reads of its own write.
fn round(connection: &mut ClusterConnection, name: &str, number: u64) -> RedisResult<Option<u64>> {
    let key = format!("{name}:{number}");
    Cmd::set(&key, number).exec(connection)?;
    Cmd::rpush(format!("{{{name}:{}}}", number % LISTS), number).exec(connection)?;
    Cmd::get(&key).query(connection)
}

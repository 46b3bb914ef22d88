//! JSON documents before their level, and what they cost a script.

use storage::level::{MODULES, SAFEGUARDS};

use super::script_work::Replica;

#[test]
fn documents_wait_for_their_level() {
    let script = ["EVAL", "return redis.pcall('JSON.SET', 'k', '$', 1)", "0"];
    assert!(
        Replica::at(SAFEGUARDS)
            .apply(&script)
            .contains("Unknown Redis command")
    );
    assert!(Replica::at(MODULES).apply(&script).contains("OK"));
}

#[test]
fn a_script_pays_for_its_paths() {
    let replica = Replica::at(MODULES);
    replica.apply(&["JSON.SET", "k", "$", &("[".repeat(60) + &"]".repeat(60))]);
    assert!(replica.steps("JSON.ARRLEN k $[0]") < 1_000);
    assert!(replica.steps("JSON.ARRLEN k $..*..*") > 50_000);
}

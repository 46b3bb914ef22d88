//! The cases of arrays.

use super::Step::{Fails, Refused, Works};
use super::{Case, run};

const WORK: &str = "would take too long";

pub(super) const CASES: &[Case] = &[
    // A gap costs nothing.
    &[
        Works("ARMSET a 0 x 18446744073709551614 y; ARSCAN a 0 18446744073709551614; DUMP a"),
        Works("AROP a 0 18446744073709551614 SUM; ARDELRANGE a <10000|1 18446744073709551613 >"),
        Fails("ARLASTITEMS a 9223372036854775807", "exceeds maximum"),
        Works("ARLASTITEMS a 1000; ARRING a 9223372036854775807 z"),
        Fails("ARGETRANGE a 0 18446744073709551614", "exceeds maximum"),
    ],
    // Long values: repeated, moved and searched.
    &[
        Works("<20|ARINSERT a <1000000|x>;>"),
        Refused("ARMGET a <1000|0 >; ARRING a 19 x; ARGREP a - + <250|RE (x{100}){100} >"),
        Fails("ARGREP a - + RE (x{100}){100}y", WORK),
        Fails("ARGREP a - + GLOB *<100000|x>y", WORK),
        Fails("ARGREP a - + MATCH <500000|x>yx", WORK),
        Fails("ARGREP a - + RE (((){255}){255}){255}", "too large"),
    ],
    // Each index is in another leaf.
    &[
        Works("<130|ARINSERT a <1000|<240|x> >;>"),
        Refused("ARMSET a <13000|%0 y %2 y %4 y %6 y %8 y >; ARDEL a <13000|%0 %2 %4 %6 %8 >"),
        Works("ARDELRANGE a 1 200000"),
    ],
];

/// See [`super::others`].
pub(super) const REASONS: &[(&str, &str)] = &[
    ("it stores its arguments, as ARINSERT does", "arset"),
    (
        "it answers one element or a few numbers",
        "arget arlen arcount arnext arseek arinfo",
    ),
];

#[test]
fn arrays() {
    run(CASES);
}

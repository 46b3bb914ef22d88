//! Vector sets: long names and attributes, the largest options, and filters whose work is a product.

use super::Step::{Fails, Refused, Works};
use super::{Case, run};

pub(super) const CASES: &[Case] = &[
    &[
        Works(
            "VADD s VALUES 1 1 <1000000|n>; VADD s VALUES 1 1 e; VSETATTR s e {\"a\":\"<2000000|a>\"}",
        ),
        Refused("VRANDMEMBER s -1000; VRANDMEMBER s -80000000; VSIM s ELE e FILTER <1000000|1+>1"),
        Fails(
            "VSIM s ELE e FILTER '<1000000|a>b'in.a",
            "would take too long",
        ),
        Fails("VSIM s ELE e FILTER <100000|.b+>1", "would take too long"),
        Fails("VSIM s ELE e FILTER <100000|(>", "nested too deeply"),
        Works("VGETATTR s e; VLINKS s e; VRANGE s - +; VRANDMEMBER s 9223372036854775807"),
        Works("VSETATTR s e {\"a\":<1000000|[><1000000|]>}; VSIM s ELE e FILTER 1in.a"),
    ],
    &[
        Works("<10|VADD s FP32 <65535|ab0A>ab%A e% NOQUANT M 4096 EF 1000000;>"),
        Works("VSIM s ELE e1 COUNT 9223372036854775807 EF 1000000; VEMB s e1; VREM s e0"),
        Works("VCARD s; VDIM s; VINFO s; VISMEMBER s e1"),
        Fails(
            "VADD r REDUCE 65536 FP32 <65536|ab0A> e",
            "projection is too large",
        ),
        Refused("VADD r REDUCE 256 FP32 <65536|ab0A> e"),
        Works("VADD r REDUCE 64 FP32 <65536|ab0A> e; DUMP r"),
    ],
];

#[test]
fn vector_sets() {
    run(CASES);
}

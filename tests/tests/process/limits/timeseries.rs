//! Time series: empty buckets, late samples, and wide rows.

use super::Step::{Fails, Refused, Works};
use super::{Case, run};

pub(super) const CASES: &[Case] = &[
    &[
        Works("TS.ADD t 0 1.2345678901234567e300; TS.ADD t 9000000000000000000 1"),
        Refused("TS.RANGE t - + AGGREGATION <15|last,>last 1 EMPTY"),
        Works("TS.REVRANGE t - + COUNT 1000 AGGREGATION twa 1 EMPTY; TS.INFO t DEBUG"),
        Fails("TS.ALTER t LABELS a <2000000|x>", "at most 1 MB"),
    ],
    &[
        Works(
            "TS.CREATE t; TS.CREATE sum; TS.MADD <50000|t % 1 >; TS.CREATERULE t sum AGGREGATION sum 1000000",
        ),
        // Each of them would compute the bucket anew.
        Fails("TS.MADD <50000|t % 1 >", "would take too long"),
        Works(
            "TS.INCRBY t 1 TIMESTAMP 49999; TS.DECRBY t 1; TS.DEL t - +; TS.GET sum LATEST; TS.DELETERULE t sum",
        ),
        Fails("TS._LOAD t <1000|x>", "damaged"),
    ],
    &[
        Works("TS.ADD t 0 1.2345678901234567e300 LABELS a b; TS.ADD t 9000000000000000000 1"),
        Refused("TS.MRANGE - + AGGREGATION <15|last,>last 1 EMPTY FILTER a=b"),
        Refused("TS.MREVRANGE - + AGGREGATION sum 1 EMPTY FILTER a=b GROUPBY a REDUCE sum"),
        Works("<3|TS.CREATE l% LABELS a c long <1000000|x>;>TS.GET t; TS.QUERYINDEX a=c"),
        Refused("TS.MGET SELECTED_LABELS <50|long >FILTER a=c"),
    ],
    &[
        Works("TS.CREATE t; TS.MADD <50000|t % 1.2345678901234567e300 >"),
        Works("TS.ALTER t LABELS long <1000000|x>"),
        Works("TS.NRANGE 500 <500|t >- + COUNT 10; TS.READ t - BLOCK 0 50000"),
        Refused("TS.NRANGE 500 <500|t >- +"),
        // Each key would keep a decoded chunk.
        Refused("TS.NREVRANGE 5000 <5000|t >- + COUNT 1"),
        Refused("TS.NRANGE 500000 <500000|t >0 0"),
        Works("TS.ADD t 9000000000000000000 1"),
        Refused("TS.NREVRANGE 2 t t - + AGGREGATION last <15|sum,>sum 1 EMPTY"),
    ],
    &[
        Works("TS.CREATE t; TS.MADD <50000|t % 1.2345678901234567e300 >"),
        Works("<3|TS.CREATE l% LABELS long %<500000|x>;>CONFIG SET command-max-memory 1mb"),
        Refused("TS.READ t -; TS.READ t 0 BLOCK 0 1; TS.QUERYLABELS VALUES long"),
        Works("TS.READ t - MAX_COUNT 1000; TS.QUERYLABELS LABELS"),
    ],
];

#[test]
fn time_series() {
    run(CASES);
}

//! Cuckoo filters, Count-Min, Top-K and t-digest.

use super::Step::{Fails, Refused, Works};
use super::{Case, MEMORY, run};

const WORK: &str = "would take too long";

pub(super) const CASES: &[Case] = &[
    // Zeros take no memory, not even in a payload. Each item changes other pages.
    &[
        Works(
            "CF.RESERVE f 536870912; CMS.INITBYDIM c 1000000 100; TOPK.RESERVE k 10 600000 100 0.9; DUMP f",
        ),
        Refused("CF.INSERT f ITEMS <50000|% >; CF.INSERTNX f ITEMS <50000|% >"),
        Refused("CMS.INCRBY c <1000|% 1 >; TOPK.ADD k <1000|% >; CMS.MERGE c 10000 <10000|c >"),
        Fails("CMS.MERGE c 5 <5|c >", WORK),
        Works("CMS.INCRBY c <350|% 1 >"),
        Fails(
            "EVAL for~i=1,1000~do~redis.call('topk.add','k',i)~end 0",
            MEMORY,
        ),
    ],
    &[
        Works("CMS.INITBYDIM c 1 100000000; TOPK.RESERVE k 100000 1 60000000 1"),
        Fails("CMS.QUERY c a", WORK),
        Fails("TOPK.COUNT k a", WORK),
        Fails("TOPK.INCRBY k a 100000", WORK),
        Fails("TOPK.QUERY k <10000|% >", WORK),
        Works("CF.RESERVE f 4 EXPANSION 32768 MAXITERATIONS 65535; <6|CF.ADD f a;>"),
        Fails("CF.ADD f a", "512 MB"),
        Works("CF.RESERVE g 2 BUCKETSIZE 1; CF.INSERT g ITEMS <300|a >; CF.COMPACT g"),
        Fails("CF.MEXISTS g <220000|a >", WORK),
        Works("TDIGEST.CREATE t COMPRESSION 100000; TDIGEST.ADD t <20000|% >"),
        Fails("TDIGEST.MERGE t 1000 <1000|t >", WORK),
    ],
];

pub(super) const REASONS: &[(&str, &str)] = &[
    (
        "it uses only the header",
        "cf.info cf.debug cms.info cms.initbyprob topk.info tdigest.info tdigest.min tdigest.max",
    ),
    (
        "it handles one item or one chunk, and a compaction ends before the limits",
        "cf.addnx cf.del cf.exists cf.count cf.scandump cf.loadchunk bf.load",
    ),
    (
        "it visits each listed item or centroid once, and their number has a limit",
        "topk.list tdigest.reset tdigest.quantile tdigest.cdf tdigest.rank tdigest.revrank tdigest.byrank tdigest.byrevrank
         tdigest.trimmed_mean",
    ),
];

#[test]
fn sketches() {
    run(CASES);
}

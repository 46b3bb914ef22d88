//! The cases of search.

use super::Step::{Fails, Works};
use super::{Case, MEMORY, run};

const LIMIT: &str = "SEARCH_LIMIT_OVER";
const DEEP: &str = "nested";
const TIME: &str = "SEARCH_TIMEOUT";

pub(super) const CASES: &[Case] = &[
    // Large definitions and queries.
    &[
        Fails("FT.CREATE i SCHEMA <2000|f% TAG >", LIMIT),
        Fails("FT.CREATE i PREFIX 100000 <100000|p% > SCHEMA a TAG", LIMIT),
        Works("FT.CREATE i SCHEMA t TEXT; HSET k t <10000|w%~>"),
        Fails("FT.ALTER i SCHEMA ADD <2000|f% TAG >", LIMIT),
        Fails("FT.SEARCH i <100000|(>a<100000|)>", DEEP),
        Fails("FT.SEARCH i <100000|w%~>", "clauses"),
        // A release build reaches the limit of memory in about 100 ms.
        Fails("FT.SEARCH i <60000|*w*~> TIMEOUT 5", TIME),
        Works("HSET long t <1000000|x~><1000000|y>"),
        Fails("FT.SEARCH i \"<2000|x~>\"", LIMIT),
        Fails("FT.SEARCH i *<100000|y>z*", LIMIT),
        Fails("FT.AGGREGATE i * APPLY <100000|(>1<100000|)> AS x", DEEP),
    ],
    // Words times the name of their list.
    &[
        Works("FT.CREATE i SCHEMA t TEXT"),
        Fails("FT.DICTADD <1000|d> <40000|w% >", LIMIT),
        Fails("FT.SYNUPDATE i <1000|g> <40000|w% >", LIMIT),
        Fails("FT.EXPLAIN i <100000|w%~>", "clauses"),
        Fails("FT.EXPLAINCLI i <100000|w%~>", "clauses"),
        Fails("FT.SPELLCHECK i <100000|w%~>", "clauses"),
        Fails("FT.PROFILE i SEARCH QUERY <100000|w%~>", "clauses"),
    ],
    // Fields times the tags of a key.
    &[
        Works("FT.CREATE i SCHEMA <200|t AS t% TAG >"),
        Fails("HSET k t <50000|%,>", MEMORY),
        Works("HSET k other <50000|%,>; FT.ALTER i SCHEMA ADD <200|other AS o% TAG >"),
        Fails("FT.SEARCH i @o1:{1}", LIMIT),
    ],
    // Rows times the size of a value.
    &[
        Works(
            "FT.CREATE i SCHEMA t TAG v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2; <20|HSET k% t % v a big <1000000|x>;>",
        ),
        Fails("FT.SEARCH i * RETURN 3000 <1000|big AS a% >", MEMORY),
        Fails(
            "FT.AGGREGATE i * LOAD 1 big <1000|APPLY upper(@big) AS a% >",
            MEMORY,
        ),
        Fails(
            "FT.HYBRID i SEARCH * VSIM @v a LOAD 3000 <1000|big AS a% >",
            MEMORY,
        ),
        Fails("<6|FT.AGGREGATE i * LOAD 1 big WITHCURSOR COUNT 1;>", LIMIT),
        Works("FT.TAGVALS i t; FT.INFO i; FT.DROPINDEX i DD"),
    ],
];

/// See [`super::others`].
pub(super) const REASONS: &[(&str, &str)] = &[
    (
        "they are FT.CREATE, FT.ALTER and FT.DROPINDEX with another reply",
        "ft._createifnx ft._alterifnx ft._dropindexifx ft.drop ft._dropifx",
    ),
    (
        "names are short and few",
        "ft.aliasadd ft._aliasaddifnx ft.aliasupdate ft.aliasdel ft._aliasdelifx ft.aliaslist ft._list",
    ),
    (
        "they add no word, and all words together have a limit",
        "ft.synadd ft.syndump ft.dictdel ft.dictdump ft._dictlist",
    ),
    ("it answers rows that FT.AGGREGATE has counted", "ft.cursor"),
];

#[test]
fn searches() {
    run(CASES);
}

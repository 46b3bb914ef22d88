//! The cases of JSON documents.

use super::Step::{Fails, Refused, Works};
use super::{Case, MEMORY, run};

/// In the refusal of a search, and in that of a write.
const SEARCH: &str = "takes too much work";
const WORK: &str = "would take too long";

pub(super) const CASES: &[Case] = &[
    // Many matches. Deep ones reach the limit sooner.
    &[
        Works(r#"JSON.SET k $ <100|[><100000|1,>"<1000000|x>"<100|]>"#),
        Refused("JSON.NUMINCRBY k $..* 1; JSON.NUMMULTBY k $..* 2; JSON.NUMPOWBY k $..* 2"),
        Refused("JSON.TOGGLE k $..*; JSON.CLEAR k $..*; JSON.DEL k $..*; JSON.FORGET k $..*"),
        Refused("JSON.ARRPOP k $..*; JSON.ARRTRIM k $..* 0 0; JSON.SET k $..* 1"),
        Fails("JSON.DEBUG MEMORY k $..[0]..[0]", SEARCH),
    ],
    &[
        Works("JSON.SET k $ [<2000000|1,>1]"),
        Refused("JSON.NUMINCRBY k $[*] 1; JSON.TYPE k $[?($[*])]"),
        Works("JSON.DEL k $[:900000]"),
    ],
    // Matches times the size of the value.
    &[
        Works(r#"JSON.SET k $ [<100|[],"",>{}]"#),
        Refused(r#"JSON.SET k $[*] "<1000000|x>"; JSON.MERGE k $[*] {"a":"<1000000|x>"}"#),
        Refused(r#"JSON.ARRAPPEND k $[*] "<1000000|x>"; JSON.ARRINSERT k $[*] 0 "<1000000|x>""#),
        Refused(r#"JSON.STRAPPEND k $[*] "<1000000|x>"; JSON.MSET <10|k $[*] "<100000|x>" >"#),
        Fails(r#"JSON.STRAPPEND k $[<20000|1,>1] "<1000|x>""#, WORK),
        Works(r#"JSON.SET k $[*] "<150000|x>""#),
    ],
    // Values and paths that grow when they are parsed.
    &[
        Refused("JSON.SET k $ [<4000000|1,>1] FPHA FP64; RESTORE k 0 @json:3"),
        Refused(r#"JSON.SET k $ [<1200|<126|[>"<2100|x>"<126|]>,>1]"#),
        Fails(
            "JSON.SET k $ []; JSON.DEL k $[?(<300000|@||>@)]",
            "conditions",
        ),
    ],
    // Replies that repeat the data.
    &[
        Works(r#"JSON.SET k $ [{"<1000000|x>":[<1000|1,>1]}]"#),
        Refused(
            "JSON.GET k $[<1000|0,>0]; JSON.GET k INDENT <100000|x>; JSON.GET k <1000|$[:1%] >",
        ),
        Refused("JSON.MGET <1000|k > $; JSON.OBJKEYS k $[<1000|0,>0]"),
        Fails("JSON.RESP k $[<1000|0,>0]", SEARCH),
        Fails("JSON.ARRINDEX k $[<1000|0,>0] 2", SEARCH),
        Fails(
            "EVAL redis.call('del','x')~return~redis.call('json.get','k','$[<100|0,>0]') 0",
            MEMORY,
        ),
    ],
    // Values that expressions compute.
    &[
        Works(r#"JSON.SET k $ {"s":"<4000000|x>","a":[<500000|1,>1],"o":{<500000|"%":0,>"":0}}"#),
        Refused("JSON.GET k concat(<10|$.s,>$.s); JSON.DEL k $[?(concat(<10|$.s,>$.s))]"),
        Refused(r#"JSON.GET k $.o.keys(); JSON.RESP k $.a.append($[<10|"s",>"s"])"#),
        Refused("JSON.GET k <20|$.a.append(%) >; JSON.MGET <20|k > $.s.concat($.s)"),
        Fails("JSON.GET k $.a[?(2~in~$.a)]", SEARCH),
        Fails("JSON.DEL k $[?($.a~subsetof~$.o.*.append(1))]", SEARCH),
        Fails("JSON.GET k <10000|$.a.sum() >", SEARCH),
        Works("JSON.GET k $.a[?(@!=avg($.a))] $.a.stddev() $.o.length()"),
    ],
    // Searches.
    &[
        Works(r#"JSON.SET k $ ["<100000|x>"]"#),
        // Lua spells the tilde of `=~`.
        Fails(
            r#"EVAL return~redis.call('json.del','k','$[?(@=\126".{0,300}y")]') 0"#,
            SEARCH,
        ),
        Fails("JSON.MSET <10000|k $[?(@==@)] 1 >", SEARCH),
        Fails("JSON.MGET <10000|k > $[?(@!=@)]", SEARCH),
        Fails("JSON.GET k <10000|$[?(@!=@)] >", SEARCH),
    ],
];

/// See [`super::others`].
pub(super) const REASONS: &[(&str, &str)] = &[(
    "they find and answer their matches as JSON.TYPE does",
    "json.arrlen json.objlen json.strlen",
)];

#[test]
fn documents() {
    run(CASES);
}

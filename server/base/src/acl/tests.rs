use storage::ids::DbIndex;
use storage::random;

use super::selector::{Selector, words};
use super::{ChannelsDefault, DEFAULT_USER, Denial, PasswordHash, Profile, RuleError, Users};

fn set(users: &mut Users, name: &[u8], rules: &str) -> Result<(), RuleError> {
    let rules: Vec<_> = words(rules.as_bytes()).collect();
    users.set(name, &rules, ChannelsDefault::None, "required")
}

fn check(rules: &str, request: &str) -> Result<(), Denial> {
    let mut users = Users::default();
    set(&mut users, b"u", rules).expect(rules);
    let args: Vec<_> = words(request.as_bytes()).collect();
    let mut rows = commands::rows();
    let row = rows
        .find(|row| row.spec.name.as_bytes() == args[0])
        .expect(request);
    let row = row.subcommand(args[1]).unwrap_or(row);
    users
        .of_request(b"u")
        .check(&Profile::of(&row.spec), &args, DbIndex(0))
}

#[test]
fn requests_are_checked_by_command_and_key() {
    use Denial::{Command, Key, SortOption};
    for (rules, request, verdict) in [
        ("~* +@read -get", "get k", Err(Command)),
        ("~* -get +@read", "get k", Ok(())),
        ("~* +object -object|freq", "object FREQ k", Err(Command)),
        ("~* -object|freq +object", "object freq k", Ok(())),
        ("~* +get -tfcall -@search", "get k", Ok(())),
        ("~* -tfcall", "get k", Err(Command)),
        ("~* +get|a", "get b", Err(Command)),
        ("+@all ~a*", "mset a1 b b1 a", Err(Key(3))),
        ("+@all %W~k", "set k v", Ok(())),
        ("+@all %W~k", "set k v GET", Err(Key(1))),
        ("+@all %W~k", "lpop k", Err(Key(1))),
        ("+@all %W~k", "hgetex k fields 1 f", Err(Key(1))),
        ("+@all %W~k", "strlen k", Ok(())),
        ("+@all %R~set", "bitfield set get u8 0", Ok(())),
        ("+@all %R~k", "bitfield k set u8 0 1", Err(Key(1))),
        ("+@all %R~a %W~b", "copy a b", Ok(())),
        ("+@all %R~a %W~b", "zunionstore b 2 a b", Err(Key(4))),
        ("(+@all ~a) (+@all ~b)", "mget a b", Err(Key(2))),
        ("+@all ~k", "sort k store k store other", Err(Key(5))),
        ("+@all ~k", "sort k by nosort get #", Ok(())),
        ("+@all ~k", "sort k get other:*", Err(SortOption("GET"))),
        ("+@all %R~*", "sort_ro k by other:*", Ok(())),
        (
            "+@all ~c ~streams",
            "xreadgroup count 1 group streams c streams k >",
            Err(Key(7)),
        ),
    ] {
        assert_eq!(check(rules, request), verdict, "{rules}: {request}");
    }
}

#[test]
fn a_rule_waits_until_all_members_can_read_it() {
    for (rules, level) in [
        ("+get +@read -lmovem -tfcall", 0),
        ("+lmovem", 17),
        ("-lmovem|k", 17),
        ("+get -client|import-source", 16),
    ] {
        let selector = Selector::parse(rules.as_bytes(), ChannelsDefault::None).expect(rules);
        assert_eq!(selector.needs_level().0, level, "{rules}");
    }
}

#[test]
fn any_user_is_replicated_as_it_is() {
    let rules = "on,off,nopass,resetpass,>a b,<a b,reset,~*,~a),~,%R~*,%W~*,%R~a,%W~a,resetkeys,&*,&c),&,resetchannels,+@all,-@all,+@read,\
                 -tfcall,-@array,-ft.debug|set,-tfcall),\
                 -get,+select|0,+select|),-config|set,+config,-module,(+get ~a) &b),(),clearselectors,skip-sanitize-payload,db=1,resetdbs,alldbs,-script|show,+get|a b,~a\tb";
    let rules: Vec<_> = rules.split(',').map(str::as_bytes).collect();
    let (mut users, mut seed, mut accepted) = (Users::default(), 1, 0);
    for _ in 0..3000 {
        let rule = rules[random::next(&mut seed) as usize % rules.len()];
        accepted += usize::from(users.set(b"(u", &[rule], ChannelsDefault::All, "").is_ok());
        assert_eq!(Users::decode(&users.encode()).expect("it decodes"), users);
    }
    assert!(accepted > 2000, "{accepted}");
}

#[test]
fn a_wrong_rule_changes_nothing() {
    let mut users = Users::default();
    for rules in [
        "on +nosuch",
        "on +@nosuch",
        "-select|0",
        "-flushal",
        "-@dangerus",
        "(+@all -flushal)",
        "-cluster|rest",
        "+slowlog|nosuch",
        "-jsn.set",
        "+config|nosuch",
        "-config|nosuch",
        "-flushall,-flushdb",
        "-",
        "-@",
        "~* ~a",
        "%~a",
        "#abc",
        "<absent",
        "(+get",
        "(on)",
    ] {
        assert!(set(&mut users, b"u", rules).is_err(), "{rules}");
    }
    assert_eq!(users, Users::default());
}

#[test]
fn commands_of_other_servers_and_stored_typos_are_accepted() {
    let mut users = Users::default();
    let rules =
        "-BLESS -@pathhash -graph.query -module|load +cluster|reset -failover +select|0 (-tfcall)";
    set(&mut users, b"u", rules).expect("real names");
    let stored = keyspace::dataset::StoredUsers {
        version: 1,
        table: "1 u on +@all -flushal -@dangerus -cluster|rest".into(),
    };
    let mut users = Users::decode(&stored).expect("it loads");
    set(&mut users, b"u", "-flushall").expect("it can be corrected");
}

#[test]
fn requirepass_applies_until_the_default_user_has_passwords() {
    let accepts = |users: &Users, requirepass: &str, password: &[u8]| {
        let user = users.with_requirepass(users.default_user(), requirepass);
        user.accepts(Some(&PasswordHash::of(password)))
    };
    let mut users = Users::default();
    set(&mut users, DEFAULT_USER, "-flushall").expect("set");
    assert!(accepts(&users, "changed", b"changed") && !accepts(&users, "changed", b"required"));
    set(&mut users, DEFAULT_USER, ">second").expect("set");
    assert!(accepts(&users, "", b"required") && accepts(&users, "", b"second"));
    assert!(!accepts(&users, "changed", b"changed") && !users.is_open(""));
}

#[test]
fn rules_may_name_the_subcommands_of_sentinel() {
    for (rules, masters, failover) in [
        ("+@all", None, None),
        ("-@all +sentinel|masters", Some(true), Some(false)),
        ("+@all -sentinel|failover", Some(true), Some(false)),
        ("+sentinel|masters -sentinel", Some(false), Some(false)),
        ("-sentinel (+sentinel)", Some(true), Some(true)),
    ] {
        let mut users = Users::default();
        set(&mut users, b"u", rules).expect(rules);
        let verdicts = ["masters", "failover"].map(|it| users.of_request(b"u").allows_sentinel(it));
        assert_eq!(verdicts, [masters, failover], "{rules}");
    }
    assert!(set(&mut Users::default(), b"u", "+sentinel|nonsense").is_err());
}

proptest::proptest! {
    #[test]
    fn a_saved_file_loads_the_same_users(
        selectors in proptest::collection::vec(
            proptest::collection::vec(r"(~|%R~|%W~|&|\+select\|)[a()*\\#+-]{0,3}|[+-](get|@read|config\|get)|db=1", 0..5),
            1..4,
        ),
    ) {
        let mut users = Users::default();
        for (number, rules) in selectors.iter().enumerate() {
            let selector = format!("({})", rules.join(" "));
            let rules = if number == 0 { rules } else { &vec![selector] };
            for rule in rules {
                // Invalid rules change nothing.
                let _ = users.set(b"u", &[rule.as_bytes()], ChannelsDefault::None, "");
            }
        }
        let lines = |users: &Users| users.iter().map(|user| user.describe()).collect::<Vec<_>>();
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, lines(&users).join(&b'\n')).expect("written");
        let loaded = Users::of_file(&file.path().to_string_lossy(), ChannelsDefault::All);
        proptest::prop_assert_eq!(loaded.as_ref().map(lines), Ok(lines(&users)));
    }
}

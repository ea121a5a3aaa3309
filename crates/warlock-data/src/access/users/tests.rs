use super::*;
use crate::base::limits::{
    USER_COMMAND_RULES, USER_LENGTH, USER_PASSWORDS, USER_PATTERNS, USER_SELECTORS, USER_WORDS,
    USERS_LENGTH, USERS_MAX,
};

/// The SHA-256 of `secret`.
const SECRET: &str = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";

fn catalog(name: &str) -> Option<CommandKind> {
    match name {
        "config" => Some(CommandKind::Family),
        "config|get" | "get" | "select" => Some(CommandKind::Single),
        _ => None,
    }
}

fn set_words(users: &mut Users, name: &str, words: &[&str]) -> Result<String, String> {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    let mut draft = users.clone();
    draft.apply(UsersChange::set(name.as_bytes(), &words, &catalog)?)?;
    *users = draft;
    Ok(line(users, name))
}

fn set(users: &mut Users, name: &str, rules: &str) -> Result<String, String> {
    set_words(users, name, &rules.split(' ').collect::<Vec<_>>())
}

fn line(users: &Users, name: &str) -> String {
    let account = users.named(name.as_bytes());
    account.map(|it| String::from_utf8_lossy(&it.line()).into_owned()).unwrap_or_default()
}

fn load(users: &mut Users, text: &str) -> Result<(), String> {
    users.apply(UsersChange::of_file(text.as_bytes(), &catalog)?).map(drop)
}

fn number(users: &Users, name: &str) -> usize {
    users.named(name.as_bytes()).unwrap().number().0
}

#[test]
fn rules_are_shown_as_redis_shows_them() {
    for (rules, shown) in [
        ("", "off sanitize-payload resetchannels -@all"),
        ("ON nopass allkeys &* allcommands", "on nopass sanitize-payload ~* &* +@all"),
        (
            "skip-sanitize-payload %R~a %w~a %W~b &x &x +config|get -GET +@Read +config",
            "off skip-sanitize-payload ~a %W~b resetchannels &x -@all -get +@read +config",
        ),
        (
            "db=3,1,1 +select|1 (~a resetdbs +get) ()",
            "off sanitize-payload resetchannels db=1,3 -@all +select|1 (~a resetchannels resetdbs \
             -@all +get) (resetchannels -@all)",
        ),
        ("on >a ~a &a +get db=1 (+get) reset", "off sanitize-payload resetchannels -@all"),
        (
            "+@read -@Array (+@array +get)",
            "off sanitize-payload resetchannels -@all +@read (resetchannels -@all +get)",
        ),
        ("~a %R~* %W~*", "off sanitize-payload ~a %RW~* resetchannels -@all"),
        ("%RW~* ~a (+get) clearselectors", "off sanitize-payload %RW~* ~a resetchannels -@all"),
    ] {
        let mut users = Users::default();
        assert_eq!(set(&mut users, "u", rules), Ok(format!("user u {shown}")));
        let stored = wincode::serialize(&users).unwrap();
        assert_eq!(wincode::deserialize_exact::<Users>(&stored).unwrap(), users);
    }
}

#[test]
fn a_wrong_rule_is_refused_in_the_words_of_redis() {
    let slow = format!("~*{}*", "?".repeat(65));
    for (rule, why) in [
        ("what", "Syntax error"),
        ("%~a", "Syntax error"),
        ("%RR~a", "Syntax error"),
        ("~a b", "Syntax error"),
        ("(on)", "Syntax error"),
        ("+select|", "Syntax error"),
        ("db=1,", "Syntax error"),
        ("db=-1", "The provided database ID is out of range"),
        ("+nosuch", "Unknown command or category name in ACL"),
        ("+@nosuch", "Unknown command or category name in ACL"),
        ("+config|nosuch", "Unknown command or category name in ACL"),
        ("-select|1", "Unknown command or category name in ACL"),
        ("(+nosuch)", "Unknown command or category name in ACL"),
        ("+config|get|x", "Allowing first-arg of a subcommand is not supported"),
        ("(~* ~a)", "Adding a pattern after the * pattern (or the 'allkeys' flag)"),
        ("(&* &a)", "Adding a pattern after the * pattern (or the 'allchannels' flag)"),
        ("(~a) +get)", "A rule in a selector cannot end with ')'"),
        (slow.as_str(), "The pattern is too slow to match"),
    ] {
        let error = set_words(&mut Users::default(), "u", &[rule]).unwrap_err();
        let expected = format!("ERR Error in ACL SETUSER modifier '{rule}': {why}");
        assert!(error.starts_with(&expected), "{error}");
    }
    let error = set(&mut Users::default(), "u", "on (+get ~a").unwrap_err();
    assert_eq!(error, "ERR Unmatched parenthesis in acl selector starting at '(+get'.");
}

#[test]
fn no_change_and_no_error_holds_a_password() {
    let change = UsersChange::set(b"u", &[b">secret", b"<secret"], &catalog).unwrap();
    let rules = ["#", "!"].map(|sign| format!("{sign}{SECRET}").into_bytes()).into();
    assert_eq!(change, UsersChange::Set { name: "u".to_owned(), rules });
    let wrong: [&[&str]; 7] = [
        &["<secret"],
        &["#secret"],
        &["!secret"],
        &["(>secret"],
        &["(+get", ">secret)"],
        &["(+get >my secret)"],
        &["on >secret"],
    ];
    for words in wrong {
        let error = set_words(&mut Users::default(), "u", words).unwrap_err();
        assert!(!error.contains("secret") && !error.contains(SECRET), "{error}");
    }
    let error = load(&mut Users::default(), "user u >my secret").unwrap_err();
    assert_eq!(error, "line 1: Syntax error");
}

#[test]
fn any_of_its_passwords_logs_in_a_user_who_is_on() {
    let mut users = Users::default();
    let mut accepted = |rules: &str| {
        set(&mut users, "u", rules).unwrap();
        let account = users.named(b"u").unwrap();
        ["secret", "other", ""].map(|password| account.accepts(password.as_bytes()))
    };
    assert_eq!(accepted("on"), [false, false, false]);
    assert_eq!(accepted(&format!("#{SECRET} >other")), [true, true, false]);
    assert_eq!(accepted("<secret"), [false, true, false]);
    assert_eq!(accepted("nopass"), [true, true, true]);
    assert_eq!(accepted(">secret"), [true, false, false]);
    assert_eq!(accepted("off"), [false, false, false]);
    assert_eq!(accepted("on resetpass"), [false, false, false]);
}

#[test]
fn a_client_without_a_login_counts_only_while_default_is_on_nopass() {
    let mut users = Users::default();
    let mut acting = |rules| {
        set(&mut users, "default", rules).unwrap();
        [User::ANONYMOUS, User::DEFAULT].map(|user| users.acting(user).is_ok())
    };
    assert_eq!(acting("-get"), [true, true]);
    assert_eq!(acting(">secret"), [false, true]);
    assert_eq!(acting("nopass off"), [false, false]);
}

#[test]
fn a_number_is_never_given_twice_and_a_file_keeps_those_that_stay() {
    let mut users = Users::default();
    for name in ["a", "b", "c"] {
        set(&mut users, name, "on ~old").unwrap();
    }
    let delete = |names: &[&str]| UsersChange::Delete(names.iter().map(|&it| it.into()).collect());
    assert_eq!(users.apply(delete(&["c", "x", "c"])), Ok(Some(1)));
    assert!(users.clone().apply(delete(&["default"])).is_err());
    set(&mut users, "default", ">secret").unwrap();
    load(&mut users, "user c on\nuser b on ~new").unwrap();
    assert_eq!(["default", "b", "c"].map(|name| number(&users, name)), [1, 3, 5]);
    let acting = [2, 3, 4, 5].map(|number| users.acting(User(number)).is_ok());
    assert_eq!(acting, [false, true, false, true]);
    assert_eq!(line(&users, "b"), "user b on sanitize-payload ~new resetchannels -@all");
    assert!(users.acting(User::ANONYMOUS).is_err(), "a file without `default` opens nothing");
}

#[test]
fn a_password_in_place_of_the_name_is_refused_and_not_repeated() {
    let mut users = Users::default();
    for name in [">secret", "<secret"] {
        let in_file = load(&mut users, &format!("user {name} on")).unwrap_err();
        for error in [set(&mut users, name, "on").unwrap_err(), in_file] {
            assert!(error.contains("can't begin with") && !error.contains("secret"), "{error}");
        }
    }
}

#[test]
fn a_file_loads_as_editors_save_it() {
    let mut users = Users::default();
    let text = "# Users\r\n\r\n  user a\ton  >secret (+get  ~a)\r\n #user b\nuser default off";
    load(&mut users, text).unwrap();
    let expected = format!(
        "user a on sanitize-payload #{SECRET} resetchannels -@all (~a resetchannels -@all +get)\n\
         user default off sanitize-payload resetchannels -@all\n"
    );
    assert_eq!(users.to_file(), expected.as_bytes());
    for (text, why) in [
        ("\n\nusr a", "line 3: A line should start with user"),
        ("user", "line 1: A line should start with user"),
        ("user a\nuser a", "line 2: Duplicate user 'a', see line 1"),
        ("#\nuser a +nosuch", "line 2: Error in applying operation '+nosuch': Unknown command"),
        ("user a ~* ~b", "line 1: Adding a pattern after"),
        ("user a on # why", "line 1: A comment needs a line of its own"),
        ("user a on #why", "line 1: A comment needs a line of its own"),
        ("user a on #2bb8", "line 1: The password hash must be"),
        ("user a (+get", "line 1: Unmatched parenthesis"),
    ] {
        let error = load(&mut users, text).unwrap_err();
        assert!(error.starts_with(why), "{error}");
    }
}

#[test]
fn each_limit_of_a_user_is_reached_and_not_passed() {
    type Rule = fn(usize) -> String;
    let cases: [(usize, Rule); 5] = [
        (USER_PASSWORDS, |it| format!(">{it}")),
        (USER_SELECTORS, |_| "()".to_owned()),
        (usize::try_from(USER_PATTERNS).unwrap(), |it| format!("~{it}")),
        (USER_COMMAND_RULES, |it| format!("+select|{it}")),
        (USER_WORDS, |_| "on".to_owned()),
    ];
    for (limit, rule) in cases {
        let rules = |count| (0..count).map(rule).collect::<Vec<_>>().join(" ");
        assert!(set(&mut Users::default(), "u", &rules(limit)).is_ok(), "{}", rule(0));
        let error = set(&mut Users::default(), "u", &rules(limit + 1)).unwrap_err();
        assert!(error.starts_with("ERR A user has at most"), "{error}");
    }
    let with = |name: &str, rules: &str| set(&mut Users::default(), name, rules);
    let room = USER_LENGTH - with("u", "~").unwrap().len();
    assert!(with("u", &format!("~{}", "a".repeat(room))).is_ok());
    assert!(with("u", &format!("~{}", "a".repeat(room + 1))).is_err());
    let searching = |count| (0..count).map(|it| format!("~{it}*{}* ", "?".repeat(64)));
    assert!(with("u", &searching(16).collect::<String>()).is_ok());
    assert!(with("u", &searching(17).collect::<String>()).is_err());
    assert!(with(&"n".repeat(USER_NAME_LENGTH), "").is_ok());
    for name in ["n".repeat(USER_NAME_LENGTH + 1).as_str(), "", "a b", "a\u{1b}"] {
        assert!(with(name, "").unwrap_err().starts_with("ERR Usernames"), "{name}");
    }
}

#[test]
fn the_limits_of_all_users_are_reached_and_not_passed() {
    let mut users = Users::default();
    load(&mut users, &(1..USERS_MAX).map(|it| format!("user u{it}\n")).collect::<String>())
        .unwrap();
    assert!(set(&mut users, "more", "").unwrap_err().starts_with("ERR a cluster has at most"));
    load(&mut users, &"#".repeat(USERS_LENGTH)).unwrap();
    assert!(load(&mut users, &"#".repeat(USERS_LENGTH + 1)).is_err());
    let long = format!("~{}", "a".repeat(USER_LENGTH - 100));
    let fitting = (0..).take_while(|it| set(&mut users, &format!("u{it}"), &long).is_ok()).count();
    assert_eq!(fitting, USERS_LENGTH / USER_LENGTH);
    assert!(users.to_file().len() <= USERS_LENGTH);
}

#[test]
fn an_account_remembers_that_it_was_off_whatever_replaces_its_rules() {
    let mut users = Users::default();
    set(&mut users, "u", "on").unwrap();
    let first = users.named(b"u").unwrap().clone();
    set(&mut users, "u", "reset on").unwrap();
    load(&mut users, "user u on").unwrap();
    assert!(!users.named(b"u").unwrap().was_off_since(&first));
    load(&mut users, "user u off").unwrap();
    set(&mut users, "u", "reset on").unwrap();
    load(&mut users, "user u on").unwrap();
    assert!(users.named(b"u").unwrap().was_off_since(&first));
}

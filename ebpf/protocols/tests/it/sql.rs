//! What is kept of a statement.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_ebpf_protocols::{Protocol, Request, Role};

use crate::{
    mysql, postgres,
    script::{PARENT, attributes, client, play},
};

fn run(dialect: Protocol, sql: &str) -> Request {
    let event = |sql: &str| match dialect {
        Protocol::Mysql => mysql::command(format!("\x03{sql}")),
        _ => client(postgres::query(sql)),
    };
    play(Role::Client, &[event("BEGIN"), event(sql)], || usize::MAX).remove(1)
}

fn text(dialect: Protocol, sql: &str) -> String {
    attributes(&run(dialect, sql)).split_once("db.query.text=").map_or("", |parts| parts.1).to_owned()
}

#[test]
fn literals_and_comments_are_removed() {
    let both = [
        ("SELECT 'a''b', '', N'a', x'ff', 'a\\\\', c1 FROM t2", "SELECT ?, ?, ?, ?, ?, c1 FROM t2"),
        ("SELECT -1, 1.5e-3, .5, 0xFF, 1_000, true, NULL", "SELECT -?, ?, ?, ?, ?, ?, NULL"),
        ("SELECT /* a */\n\t 1 -- it's\n, 2", "SELECT ? , ?"),
        ("SELECT 'a\\', 'b', c", "SELECT ?"),
        ("SELECT 'O'Brien', c", "SELECT ?"),
        ("SELECT 'cut", "SELECT ?"),
        ("SELECT 1 /* cut", "SELECT ?"),
        ("SET app.key = abc; SELECT d", "SET app.key = ?; SELECT d"),
        ("ALTER USER u PASSWORD \"abc\"", "ALTER USER u PASSWORD ?"),
        ("CREATE USER u IDENTIFIED BY abc", "CREATE USER u IDENTIFIED ? ?"),
    ];
    let postgres = [
        ("SELECT E'a\\'b', $$a'$$, $x$ $$ $x$, $1, \"a'b\".c, a$b", "SELECT ?, ?, ?, $1, \"a'b\".c, a$b"),
        ("SELECT /* /* a */ b */ U&'a' # c", "SELECT U&? # c"),
    ];
    let mysql = [
        ("SELECT \"a\"\"b\", _utf8'a', `a'b`, 1--2 # c", "SELECT ?, _utf8?, `a'b`, ?--?"),
        ("SELECT /*!50000 '*/ a' */ b", "SELECT"),
    ];
    for (dialect, cases) in [(Protocol::Postgres, postgres), (Protocol::Mysql, mysql)] {
        for (sql, expected) in both.iter().chain(&cases) {
            assert_eq!(text(dialect, sql), *expected, "{sql}");
        }
    }
}

#[test]
fn no_literal_survives_whatever_it_holds_and_wherever_it_is_cut() {
    let mut random = StdRng::seed_from_u64(3);
    let pieces = ["§", "'", "\"", "\\", "`", "$$", "--", "/*", "*/", "#", "\n", " ", ";"];
    for _ in 0..3000 {
        let dialect = if random.random() { Protocol::Mysql } else { Protocol::Postgres };
        let has_escapes: bool = random.random();
        let mut sql = String::from("SELECT ");
        for _ in 0..3 {
            let value: String = (0..random.random_range(0..8))
                .map(|_| pieces[random.random_range(0..pieces.len())])
                .collect();
            let (start, quote) = match (dialect, random.random()) {
                (Protocol::Mysql, true) => ("", "\""),
                (Protocol::Postgres, true) if has_escapes => ("E", "'"),
                _ => ("", "'"),
            };
            let escaped = match has_escapes {
                true => value.replace('\\', "\\\\").replace(quote, &format!("\\{quote}")),
                false => value.replace(quote, &quote.repeat(2)),
            };
            sql += &format!("{start}{quote}{escaped}§{quote}, ");
        }
        for sql in [&sql, &sql[..sql.floor_char_boundary(random.random_range(0..sql.len()))]] {
            assert!(!text(dialect, sql).contains('§'), "{sql}");
        }
    }
}

#[test]
fn names_and_parents() {
    for (sql, name) in [
        ("/* a */ (select extract(day from d) from \"s\".\"T\" x join u)", "SELECT"),
        ("select extract(day from d) from \"s\".\"T\" x join u", "SELECT s.T"),
        ("SELECT * FROM generate_series(1, 2)", "SELECT"),
        ("insert into t(a) select b from u", "INSERT t"),
        ("UPDATE ONLY t SET a = 1", "UPDATE t"),
        ("nonsense", "postgresql"),
    ] {
        assert_eq!(run(Protocol::Postgres, sql).name(), name);
    }
    let long = format!("SELECT {} 1 /*traceparent='{PARENT}'*/", "a, ".repeat(2000));
    assert!(run(Protocol::Mysql, &long).parent.is_some());
    assert_eq!(text(Protocol::Mysql, &long).len(), 2048);
}

#[test]
fn unquoted_values_of_settings_and_options_are_removed() {
    for sql in [
        "alter role bob set app.key to SEKRET",
        "alter user bob in database d set app.key = \"SEKRET\", SEKRET",
        "alter database d set app.k = SEKRET",
        "alter system set app.k to SEKRET; select a from t where a = b",
        "alter function f(int) set app.k=SEKRET",
        "create procedure p() set app.k to SEKRET",
        "alter table t set (key = SEKRET)",
        "create table t (password text) with (key = SEKRET, other = SEKRET)",
        "change master to master_password = SEKRET",
        "start replica password = SEKRET",
        "alter table t rename to u",
    ] {
        assert_eq!(text(Protocol::Postgres, sql), sql.replace("\"SEKRET\"", "?").replace("SEKRET", "?"));
    }
}

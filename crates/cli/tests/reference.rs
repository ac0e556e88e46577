//! Compares the reference pages of the manual with the code: a page must list what the code has, and nothing
//! else.
//!
//! The problem: a table of keys, flags, fields or metrics is wrong after the first change that forgets it.
//! The idea: compare each page with the code itself. The parser names the keys that it knows, clap its
//! arguments, and the source the fields and metrics. There is no second list here.

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command};
use primacy_config::{GroupsFile, NodeConfig, Problems};
use primacy_core::{Profile, Timings};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

type Set = BTreeSet<String>;

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)).unwrap()
}

/// Every Rust file below a directory of the repository, without its tests.
fn sources(directory: &str) -> Vec<String> {
    let listed = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(directory));
    let below = listed.unwrap().flat_map(|entry| {
        let path = format!("{directory}/{}", entry.unwrap().file_name().to_str().unwrap());
        match path.rsplit_once('.') {
            None if !path.ends_with("/tests") => sources(&path),
            Some((name, "rs")) if !name.ends_with("tests") => {
                vec![read(&path).split("#[cfg(test)]").next().unwrap().to_owned()]
            }
            Some(_) | None => vec![],
        }
    });
    below.collect()
}

/// The tables of a page whose rows begin with code. The heading above a table is its key.
fn tables(page: &str) -> BTreeMap<String, Vec<Vec<String>>> {
    let (mut tables, mut heading) = (BTreeMap::<_, Vec<_>>::new(), String::new());
    for line in page.lines() {
        if let Some(text) = line.strip_prefix("### ").or(line.strip_prefix("## ")) {
            text.clone_into(&mut heading);
            tables.entry(heading.clone()).or_default();
        } else if line.starts_with("| `") {
            let cells = line.trim_matches('|').split('|').map(|cell| cell.trim().to_owned());
            tables.entry(heading.clone()).or_default().push(cells.collect());
        }
    }
    tables
}

fn bare(code: &str) -> &str {
    code.trim_matches('`')
}

fn compare(page: &str, in_page: &Set, in_code: &Set) {
    let lacks: Vec<_> = in_code.difference(in_page).collect();
    let invents: Vec<_> = in_page.difference(in_code).collect();
    assert!(
        lacks.is_empty() && invents.is_empty(),
        "{page} lacks {lacks:#?}\nand has {invents:#?}, which the code does not have"
    );
}

/// The pieces of a line that are in code font.
fn codes(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

/// The keys of each section, by its name and its header. A heading or a line "Keys of" names the sections of the
/// rows that follow, and a row may have several keys.
fn sections(page: &str) -> BTreeMap<(&str, &str), Vec<&str>> {
    let (mut sections, mut named) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
    for line in page.lines() {
        if line.starts_with("##") || line.starts_with("Keys of ") {
            let headers = codes(line).filter(|code| code.starts_with('['));
            named = headers.map(|header| (header.trim_matches(['[', ']']), header)).collect();
        }
        let keys = if line.starts_with("| `") { line.split('|').nth(1).unwrap() } else { "" };
        for section in &named {
            sections.entry(*section).or_default().extend(codes(keys));
        }
    }
    sections
}

/// Compares the keys on the page with those that the parser names when it refuses an unknown key.
fn compare_keys(page: &str, parse: impl Fn(&str) -> Result<(), Problems>) {
    let sections = sections(page);
    let headers = [""].into_iter().chain(sections.keys().map(|(_, header)| *header));
    let text: String = headers.flat_map(|header| [header, "\n\"?\" = 0\n"]).collect();
    let problems = parse(&text).unwrap_err().0;
    let mut in_code = Set::new();
    for problem in problems.iter().filter(|problem| problem.key.ends_with('?')) {
        let section = problem.key.trim_end_matches('?').replace("[0]", "");
        let (_, keys) = problem.remedy.split_once("known here: ").unwrap();
        in_code.extend(keys.split(", ").map(|key| format!("{section}{key}")));
    }
    let mut in_page = Set::new();
    for ((section, _), keys) in sections {
        in_page.extend(keys.iter().map(|key| format!("{section}.{key}")));
        // The parser also names the keys that hold sections, but not the names that the operator chooses.
        let ends = section.match_indices('.').map(|(end, _)| end).chain([section.len()]);
        in_page.extend(
            ends.map(|end| section[..end].to_owned())
                .filter(|key| !matches!(key.rsplit_once('.'), Some((_, "default" | "features")))),
        );
    }
    compare("configuration.md", &in_page, &in_code);
}

#[test]
fn the_page_has_every_key_of_the_configuration() {
    let page = read("deploy/manual/configuration.md");
    let (node, groups) = page.split_once("\n## groups.toml\n").unwrap();
    compare_keys(node, |text| NodeConfig::parse(text, Path::new("")).map(drop));
    compare_keys(groups, |text| GroupsFile::parse(text).map(drop));
}

#[test]
fn the_complete_files_of_the_page_are_accepted() {
    let page = read("deploy/manual/configuration.md");
    let mut files = page.split("```toml\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let dir = tempfile::tempdir().unwrap();
    for secret in ["redis.password", "kafka.password"] {
        std::fs::write(dir.path().join(secret), "secret").unwrap();
    }
    let text = files.next().unwrap();
    std::fs::write(dir.path().join("node.toml"), text).unwrap();
    for words in [&["create-ca"][..], &["create-node", "-c", "node.toml"]] {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_primacy"));
        assert!(command.arg("cert").args(words).current_dir(&dir).output().unwrap().status.success());
    }
    let node = NodeConfig::parse(text, dir.path()).unwrap();
    let groups = GroupsFile::parse(files.next().unwrap()).unwrap();
    assert_eq!((node.unusable_gates(&groups), groups.len()), (vec![], 3));
}

#[test]
fn the_page_has_the_timings_of_every_profile() {
    let page = tables(&read("deploy/manual/configuration.md"));
    let shown = |timings: Timings| {
        let ms = |duration: std::time::Duration| match duration.as_millis() {
            whole if whole > 0 && whole.is_multiple_of(1_000) => format!("{}s", whole / 1_000),
            ms => format!("{ms}ms"),
        };
        let Timings { heartbeat, election_min, election_max, lease_ttl, lease_renew, rtt } = timings;
        let election = format!("{}ms..{}ms", election_min.as_millis(), election_max.as_millis());
        [ms(heartbeat), election, ms(lease_ttl), ms(lease_renew), ms(rtt)]
    };
    let [lan, continent, wan] =
        [Profile::Lan, Profile::Continent, Profile::Wan].map(|p| shown(Timings::of(p)));
    let rows = page["Values in profiles"].iter().map(|row| row[1..].to_vec());
    let of_code =
        lan.into_iter().zip(continent).zip(wan).map(|((lan, continent), wan)| vec![lan, continent, wan]);
    assert_eq!(rows.collect::<Vec<_>>(), of_code.collect::<Vec<_>>());
}

/// `-f, --file FILE`, and its default.
fn argument(arg: &Arg) -> String {
    let flags = arg.get_short().map(|c| format!("-{c}")).into_iter();
    let flags: Vec<_> = flags.chain(arg.get_long().map(|long| format!("--{long}"))).collect();
    let value =
        arg.get_value_names().filter(|_| arg.get_action().takes_values()).map(|names| names[0].as_str());
    let more = if flags.is_empty() && matches!(arg.get_action(), ArgAction::Append) { "..." } else { "" };
    let defaults: Vec<_> = arg.get_default_values().iter().filter_map(|value| value.to_str()).collect();
    let default = if arg.is_required_set() { "required".to_owned() } else { defaults.join(",") };
    let text = format!("{} {}{more}", flags.join(", "), value.unwrap_or_default());
    format!("{} = {default}", text.trim())
}

fn arguments(name: &str, command: &Command, found: &mut Set) {
    found.insert(name.to_owned());
    // clap gives flags a default that means nothing.
    found.extend(
        command.get_arguments().map(|arg| format!("{name} {}", argument(arg).replace("= false", "="))),
    );
    for nested in command.get_subcommands() {
        arguments(&format!("{name} {}", nested.get_name()), nested, found);
    }
}

#[test]
fn the_page_has_every_command_with_its_arguments() {
    let command = primacy_cli::command();
    let (mut in_page, mut in_code) = (Set::new(), Set::new());
    arguments("primacy", &command, &mut in_code);
    let tables = tables(&read("deploy/manual/commands.md"));
    for (heading, rows) in tables.iter().filter(|(heading, _)| heading.starts_with("`primacy")) {
        in_page.insert(bare(heading).to_owned());
        in_page.extend(
            rows.iter().map(|row| format!("{} {} = {}", bare(heading), bare(&row[0]), bare(&row[1]))),
        );
    }
    compare("commands.md", &in_page, &in_code);

    let help = command.get_after_long_help().unwrap().to_string();
    let codes = help.lines().skip(1).map_while(|line| line.trim().split_once("  "));
    let in_code = codes.map(|(code, meaning)| format!("{code} {meaning}")).collect();
    let in_page = tables["Exit codes"].iter().map(|row| format!("{} {}", bare(&row[0]), row[1])).collect();
    compare("commands.md", &in_page, &in_code);
}

/// The quoted texts behind each `before`.
fn quoted<'a>(text: &'a str, before: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(before).skip(1).filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next())
}

/// `WitnessStatusReport` is `Witness status` in the page.
fn heading(name: &str) -> String {
    let name = name.split('<').next().unwrap();
    let spaced: String = name
        .trim_end_matches("Report")
        .chars()
        .flat_map(|c| [c.is_uppercase().then_some(' '), Some(c)])
        .flatten()
        .collect();
    let (first, rest) = spaced.trim_start().split_at(1);
    first.to_owned() + &rest.to_lowercase()
}

/// The type of a field as the page has it.
fn kind(rust: &str) -> String {
    let inside = |before: &str, after: &str| rust.strip_prefix(before)?.strip_suffix(after).map(kind);
    let list = inside("Vec<", ">").or(inside("&'a [", "]")).map(|item| item + " array");
    let wrapped = list.or(inside("Option<", ">").map(|some| some + " or null")).or(inside("Box<", ">"));
    wrapped.unwrap_or_else(|| match rust {
        "String" | "&'static str" | "&'a str" | "Standing" | "FindingKind" | "AdoptionOutcome"
        | "FileVerdict" | "FoundRole" | "EvidenceLine" => "string".to_owned(),
        word if read("crates/ui/show/src/vocabulary.rs").contains(&format!("\n    {word} {{")) => {
            "string".to_owned()
        }
        "u64" | "i64" | "u32" | "i32" | "usize" => "integer".to_owned(),
        "f64" => "number".to_owned(),
        "bool" => "boolean".to_owned(),
        "Stamp" => "time".to_owned(),
        ours => {
            let heading = heading(ours).to_lowercase();
            format!("[{heading}](#{})", heading.replace(' ', "-"))
        }
    })
}

/// The fields of a type that is printed as JSON; of an enumeration, those of each variant.
fn fields(item: &str) -> Option<Vec<String>> {
    let (derived, item) = item.split_once(")]\n")?;
    let (head, body) = item.split_once(" {\n").filter(|_| derived.ends_with("Serialize"))?;
    let name = head.rsplit(' ').next()?;
    let lines = body.split("\n}").next()?.lines().map(str::trim).filter(|line| !line.starts_with("///"));
    let row = |field: &str, kind: &str| format!("{}: {field} {kind}", heading(name));
    if head.contains("enum ") {
        let body = lines.collect::<Vec<_>>().join(" ");
        let variants =
            body.split('}').filter_map(|variant| variant.trim_start_matches([',', ' ']).split_once(" { "));
        let of_variant = |(name, fields): (&str, &str)| {
            let fields =
                fields.split(", ").filter_map(|field| field.trim_end_matches([',', ' ']).split_once(": "));
            let fields: Vec<_> = fields.map(|(field, rust)| format!("`{field}` {}", kind(rust))).collect();
            row(&heading(name).to_lowercase().replace(' ', "_"), &fields.join(", "))
        };
        return Some(variants.map(of_variant).collect());
    }
    let mut attribute = "";
    let rows = lines.filter_map(|line| {
        if line.starts_with("#[") {
            attribute = line;
            return None;
        }
        let (field, rust) = line.trim_end_matches(',').split_once(": ")?;
        let (field, kind) = (field.rsplit(' ').next()?, kind(rust));
        match std::mem::take(&mut attribute) {
            "" => Some(row(field, &kind)),
            "#[serde(flatten)]" | "#[serde(skip)]" => None,
            "#[serde(skip_serializing_if = \"Option::is_none\")]" => {
                Some(row(field, &kind.replace("null", "absent")))
            }
            "#[serde(skip_serializing_if = \"Vec::is_empty\")]" => Some(row(field, &(kind + " or absent"))),
            // An enum that is printed as its word.
            other if other.contains("serialize_with") => Some(row(
                field,
                if other.contains("skip_serializing_if") { "string or absent" } else { "string" },
            )),
            other => match quoted(other, "#[serde(rename =").next() {
                Some(renamed) => Some(row(renamed, &kind)),
                None => panic!("this test does not know what {other} does to {field}"),
            },
        }
    });
    Some(rows.collect())
}

/// The fields of a report that is an alias of a message, if the line declares one.
fn message_fields(line: &str) -> Option<Vec<String>> {
    let (name, path) = line.split_once("type ")?.1.strip_suffix(';')?.split_once(" = v1::")?;
    let head = format!("message {} {{\n", path.rsplit("::").next().unwrap());
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto/primacy/v1")).unwrap();
    let protos: String = files.map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    assert_eq!(protos.matches(&head).count(), 1, "{head}");
    let lines = protos.split_once(&head).unwrap().1.lines().map(str::trim).take_while(|line| *line != "}");
    let rows = lines.filter(|line| !line.starts_with("//")).map(|line| {
        let (proto, field, suffix) = match line.split(' ').collect::<Vec<_>>()[..] {
            ["repeated", proto, field, "=", _] => (proto, field, " array"),
            ["optional", proto, field, "=", _] => (proto, field, " or null"),
            [proto @ ("string" | "uint64" | "bool"), field, "=", _] => (proto, field, ""),
            _ => panic!("this test does not know how `{line}` is printed"),
        };
        let rust = match proto {
            "string" => "String",
            "uint64" => "u64",
            other => other,
        };
        format!("{}: {field} {}{suffix}", heading(name), kind(rust))
    });
    Some(rows.collect())
}

#[test]
fn the_page_has_every_field_of_json() {
    let page = read("deploy/manual/commands.md");
    let (_, json) = page.split_once("\n## JSON\n").unwrap();
    let of_table = |(heading, rows): (String, Vec<Vec<String>>)| {
        rows.into_iter().map(move |row| format!("{heading}: {} {}", bare(&row[0]), row[1]))
    };
    let in_page =
        tables(json).into_iter().filter(|(heading, _)| !heading.is_empty()).flat_map(of_table).collect();
    let sources = ["crates/ui/show/src", "crates/cli/src/show", "crates/cli/src/demo"].map(sources).concat();
    let items = sources.iter().flat_map(|source| source.split("#[derive(").skip(1));
    let messages = sources.iter().flat_map(|source| source.lines()).filter_map(message_fields);
    compare("commands.md", &in_page, &items.filter_map(fields).chain(messages).flatten().collect());
}

#[test]
fn the_pages_have_every_word_for_a_state() {
    let pages = read("deploy/manual/commands.md") + &read("deploy/manual/configuration.md");
    let files = [
        "base/src/kafka/spec",
        "base/src/kafka/status",
        "core/src/state/types/group",
        "core/src/state/types/kind/mod",
        "core/src/state/types/kind/redis",
        "core/src/state/types/proof",
        "core/src/state/types/transition",
        "rules/src/decide/detect/mod",
    ];
    for source in files.map(|file| read(&format!("crates/{file}.rs"))) {
        let words = quoted(&source, "=>").filter(|word| word.chars().all(|c| c.is_lowercase() || c == '_'));
        for word in words {
            let written = [format!("`{word}`"), format!("`\"{word}\"`")];
            assert!(written.iter().any(|written| pages.contains(written)), "no page has {word}");
        }
    }
}

#[test]
fn the_page_has_every_metric() {
    let described = |kind| {
        let (telemetry, before) =
            (read("crates/node/engine/src/telemetry/mod.rs"), format!("describe_{kind}!("));
        quoted(&telemetry, &before).map(|name| (name.to_owned(), kind)).collect::<Vec<_>>()
    };
    let described = ["gauge", "counter", "histogram"].map(described).concat();
    let tables = tables(&read("deploy/manual/monitoring.md"));
    let rows = tables.values().flatten().filter(|row| row[0].starts_with("`primacy_"));
    let in_page = rows.map(|row| format!("{} {}", bare(&row[0]), row[1])).collect();
    compare(
        "monitoring.md",
        &in_page,
        &described.iter().map(|(name, kind)| format!("{name} {kind}")).collect(),
    );

    let mut recorded = Set::new();
    for source in ["crates/node/engine/src", "crates/node/api/src"].map(sources).concat() {
        let literals = source.match_indices("\"primacy_");
        let literals = literals
            .filter(|(at, _)| !source[..*at].trim_end().rsplit(' ').next().unwrap().starts_with("describe_"));
        recorded.extend(literals.map(|(at, _)| source[at + 1..].split('"').next().unwrap().to_owned()));
    }
    compare("telemetry/mod.rs", &described.into_iter().map(|(name, _)| name).collect(), &recorded);
}

#[test]
fn the_page_has_every_finding() {
    let rows = &tables(&read("deploy/manual/alerts.md"))["Findings"];
    let in_page = rows.iter().map(|row| format!("{} {}", bare(&row[0]), row[1])).collect();
    let kinds = primacy_core::state::findings::FindingKind::ALL.iter();
    compare(
        "alerts.md",
        &in_page,
        &kinds.map(|kind| format!("{} {}", kind.word(), kind.severity().word())).collect(),
    );
}

/// A command that follows a colon in a message is meant to be typed. So is a quoted one that follows "run", or has a
/// flag or a value. Each value that the message fills in becomes `1`.
#[test]
fn no_command_in_a_message_lacks_an_argument_or_has_an_unknown_one() {
    let crates = [
        "cli",
        "config",
        "core",
        "kafka/gate",
        "kafka/mirror",
        "node/api",
        "node/engine",
        "raft/consensus",
        "redis/control",
        "redis/gate",
        "redis/sentinel",
        "tls",
        "ui/show",
        "ui/web",
    ];
    let sources = crates.map(|name| sources(&format!("crates/{name}/src"))).concat().concat();
    let code: Vec<&str> =
        sources.lines().map(str::trim_start).filter(|line| !line.starts_with(['/', '#'])).collect();
    let code = code.join("\n").replace("\\\n", "");
    // The synopsis of the help is no command.
    let code = code.replace("Usage: primacy [OPTIONS] <COMMAND>", "");
    let lines = code
        .split(": primacy ")
        .skip(1)
        .filter_map(|rest| rest.split(['"', '\\', ';', ',', ')', '\n']).next());
    let in_quotes = code.match_indices("`primacy ").filter_map(|(at, start)| {
        let (line, _) = code[at + start.len()..].split_once('`')?;
        (code[..at].ends_with("run ") || line.contains(" -") || line.contains('{')).then_some(line)
    });
    let lines: Vec<&str> = lines.chain(in_quotes).filter(|line| !line.is_empty()).collect();
    assert!(lines.contains(&"approve {id}") && lines.contains(&"cert create-ca"), "{lines:?}");
    for line in lines {
        let words = line.split_whitespace().map(|word| match word.split_once('{') {
            Some((flag, _)) if flag.starts_with('-') => flag,
            Some(_) => "1",
            None => word,
        });
        if let Err(error) = primacy_cli::command().try_get_matches_from(["primacy"].into_iter().chain(words))
        {
            let harmless = [ErrorKind::DisplayHelp, ErrorKind::InvalidValue, ErrorKind::ValueValidation];
            assert!(harmless.contains(&error.kind()), "primacy {line}: {error}");
        }
    }
}

#[test]
fn the_page_has_every_path() {
    let http = read("crates/node/api/src/http.rs");
    let in_code = quoted(&http, ".route(").map(|path| path.replace("{group}", "GROUP")).collect();
    let rows = &tables(&read("deploy/manual/monitoring.md"))["HTTP paths"];
    compare("monitoring.md", &rows.iter().map(|row| bare(&row[0]).to_owned()).collect(), &in_code);
}

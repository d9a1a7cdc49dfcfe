//! Compares Oxkeeper's parsers with those of the JDK and ZooKeeper 3.9.6 on generated inputs.
//!
//! Whatever Java reads must mean the same here. Files as editors save them, which Java refuses,
//! must mean what their plain form means to Java. The soak draws twenty times as many
//! inputs.

mod end_to_end;
mod java;
mod stores;

use java::{call_java, call_java_17};
use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;
use oxkeeper_driver::Properties;
use oxkeeper_java_text::pattern::{Pattern, PatternError};
use oxkeeper_java_text::system;
use oxkeeper_kerberos::Profile;
use oxkeeper_sasl::{JaasFile, Login, PrincipalRules, UnmappedPolicy};
use oxkeeper_testkit::{Rng, is_soak, rng};

fn rounds(default: usize) -> usize {
    if is_soak() { default * 20 } else { default }
}

fn pick<'a>(random: &mut Rng, choices: &[&'a str]) -> &'a str {
    choices[random.usize(..choices.len())]
}

/// Writes a file, and returns its path.
fn write_file(directory: &TemporaryDirectory, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = directory.path.join(name);
    std::fs::write(&path, content).expect("a file");
    path.display().to_string()
}

/// Returns a text with each line end and with blank lines, in each encoding.
fn encoding_variants(text: &str) -> Vec<Vec<u8>> {
    let encodings = |end| {
        let (plain, marked) =
            (text.replace('\n', end), format!("\u{feff}{}", text.replace('\n', end)));
        let utf16 =
            |text: &str, order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
        let wide = [
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(&plain, u16::to_le_bytes),
        ];
        [plain.into_bytes(), marked.into_bytes()].into_iter().chain(wide)
    };
    ["\n", "\r\n", "\r", "\n\n"].into_iter().flat_map(encodings).collect()
}

/// Draws an expression. Groups are not repeated, since engines differ in what such a group keeps of
/// a round that matches nothing.
fn expression(random: &mut Rng, depth: u8) -> String {
    const ATOMS: &str = r"
        a b A . @ - _ ] } é \. \- \< \Qa.\E \Q]\E \Q\E \x41 \u00e9 \0141 \x{62} \t \cI \d \D \w
        \W \s \S \h \v \R [ab] [^a] [a-c] []a] [a-] [\w.] [a[B]] [^a[b]] [a-z&&[^b]] [\w&&\D]
        [~~a] [--a] [[:alpha:]] [\Q^-\E] [^\p{Lower}] \p{Alpha} \p{Upper} \P{Alnum} \p{Punct}
        \pL \p{Lu} \p{IsLatin} \p{IsAlphabetic} \p{javaLowerCase} \p{sc=Latin}";
    const ODD: &str = r"
        ^ $ \A \z \Z \b \B (?i) (?-i) (?iu) (?s) (?m) (?d) (?x) (?U) | (?=a) (?!a) (?<=a)
        (?<!\.) (?<=a|bb) (a|b)\1 (?<n>.)\k<n> * ) [ \y { [b-a]";
    let tokens = |text: &'static str| text.split_whitespace().collect::<Vec<_>>();
    let mut piece = |_| match random.usize(..10) {
        0 | 1 => pick(random, &tokens(ODD)).to_owned(),
        2 if depth > 0 => {
            let kind = pick(random, &["", "?:", "?i:", "?>"]);
            format!("({kind}{})", expression(random, depth - 1))
        }
        _ => {
            let times = ["", "", "", "*", "+", "?", "*?", "+?", "*+", "{2}", "{0,2}", "{1,}+"];
            [pick(random, &tokens(ATOMS)), pick(random, &times)].concat()
        }
    };
    let pieces: Vec<String> = (0..3).map(&mut piece).collect();
    pieces[..random.usize(1..=3)].iter().fold(String::new(), |before, piece| {
        // An empty quotation leaves its quantifier to what stands before it.
        let repeats_group = before.ends_with(')') && (piece == "*" || piece.starts_with(r"\Q\E"));
        [before.as_str(), if repeats_group { "a" } else { "" }, piece].concat()
    })
}

#[test]
fn regular_expressions_match_and_replace_as_in_java() {
    let (mut random, mut compared, mut changed, mut differences) = (rng(), 0, 0, Vec::new());
    for _ in 0..rounds(1500) {
        let source = expression(&mut random, 2);
        let pattern = Pattern::new(&source);
        if matches!(pattern, Err(PatternError::Unsupported(_))) {
            continue;
        }
        compared += 1;
        for _ in 0..4 {
            let letters =
                ["a", "a", "b", "A", "B", ".", "@", "1", "-", "é", "É", " ", "\n", "\r\n", "]"];
            let text: String =
                (0..random.usize(..5)).map(|_| pick(&mut random, &letters)).collect();
            let to = pick(&mut random, &["<$0>", "<$0>", "", "$1", r"\$$01", "${n}"]);
            let oxkeeper_result = pattern.as_ref().ok().and_then(|pattern| {
                let replaced = |is_repeated| pattern.replace(&text, to, is_repeated).ok();
                Some(vec![
                    pattern.matches(&text).ok()?.to_string(),
                    replaced(false)?,
                    replaced(true)?,
                ])
            });
            // Since JDK 19, `\b` and `\B` count only ASCII letters as part of a word.
            let java_result = call_java_17(&["pattern", &source, &text, to]);
            changed += usize::from(java_result.as_ref().is_ok_and(|response| response[2] != text));
            if oxkeeper_result.as_ref() != java_result.as_ref().ok() {
                differences.push(format!(
                    "{source} on {text:?} to {to}: {oxkeeper_result:?}, Java {java_result:?}"
                ));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(compared > rounds(1450), "only {compared} expressions are supported");
    assert!(changed > rounds(500), "only {changed} texts were changed");
}

#[test]
fn auth_to_local_rules_map_principals_as_in_java() {
    let (mut random, mut mapped) = (rng(), 0);
    for _ in 0..rounds(300) {
        let mut rule = || {
            let parts: [&[&str]; 4] = [
                &[
                    "RULE:[1:$1@$0]",
                    "RULE:[2:$1@$0]",
                    "RULE:[1:$1]",
                    "RULE:[2:$2-$1]",
                    "DEFAULT RULE:[1:$0]",
                ],
                &[
                    "",
                    r"(.*@\QA.ORG\E$)",
                    r"(\p{Alpha}+@.*+)",
                    r"([\w&&[^z]]+.*)",
                    "(zk|alice)",
                    "((?i)a)",
                ],
                &[
                    "",
                    r"s/@\QA.ORG\E$//",
                    "s/@.*//",
                    "s/.*/x/g",
                    "s/(?<u>[^@]+).*/${u}/",
                    r"s/(?<=\w)\W.*//",
                    "s/(?i)A/b/g",
                    "s/@.*///L",
                ],
                &["", " ", "\n", "\r\n\t"],
            ];
            parts.map(|choices| pick(&mut random, choices)).concat()
        };
        let text = rule() + &rule();
        let mut rules = PrincipalRules::parse(&text, "TEST.LOCAL", UnmappedPolicy::Refused).ok();
        if let Some(rules) = &mut rules {
            rules.removes_host = true;
            rules.removes_realm = true;
        }
        for name in ["alice@A.ORG", "Alice@AxORG", "zk/h.a@A.ORG", "pc$@TEST.LOCAL"] {
            let oxkeeper_result = rules.as_ref().and_then(|rules| rules.id(name).ok());
            mapped += usize::from(oxkeeper_result.is_some());
            assert_eq!(
                oxkeeper_result.map(|id| vec![id]),
                call_java(&["rules", &text, name]).ok(),
                "{text:?} {name}"
            );
        }
    }
    assert!(mapped > rounds(100), "{mapped}");
}

#[test]
fn jaas_files_are_parsed_as_in_java() {
    let (mut random, directory, mut read) = (rng(), TemporaryDirectory::new(), 0);
    let property = |name: &str| match name {
        "known" => Some("yes".to_owned()),
        "empty" => Some(String::new()),
        _ => system::property(name),
    };
    let parse_modules = |bytes: &[u8]| {
        let shown = |module: &oxkeeper_sasl::LoginModule| {
            let options: Vec<_> =
                module.options.iter().map(|(name, value)| format!("{name}={value}")).collect();
            format!("{}{{{}}}", module.class, options.join(", "))
        };
        Some(
            JaasFile::read(bytes, &property)
                .ok()?
                .section("Server")?
                .iter()
                .map(shown)
                .collect::<Vec<_>>(),
        )
    };
    let values: Vec<_> = r#"
        true a-1.$* "" "ä€" "a\"\\\101\q" "${user.home}${/}${user.name}" "x${empty}" "${empty}"
        "${known}${{a}}${" "${unknown}" "${file.separator}${java.io.tmpdir}${os.name}"
        "${user.dir}" "//" 1 'a' a/b a@b"#
        .split_whitespace()
        .collect();
    for _ in 0..rounds(400) {
        let mut tokens =
            vec![pick(&mut random, &["Server", "\"Server\"", "Other {}; Server"]), "{"];
        for _ in 0..random.usize(1..3) {
            tokens
                .extend(["a.B$C", pick(&mut random, &["required", "Optional", "\"SUFFICIENT\""])]);
            for _ in 0..random.usize(..3) {
                let name = pick(&mut random, &["user_a", "\"user_b@c\"", "user_ä", "keyTab"]);
                tokens.extend([name, "=", pick(&mut random, &values)]);
            }
            tokens.push(";");
        }
        tokens.extend(["}", ";"]);
        if random.usize(..8) == 0 {
            tokens.remove(random.usize(..tokens.len()));
        }
        let gaps = [" ", " ", "\n", "\t", " // a\n", " /* a\n**/ ", " / a\n"];
        let text: String =
            tokens.iter().flat_map(|token| [*token, pick(&mut random, &gaps)]).collect();
        let java_result = call_java(&["jaas", &write_file(&directory, "jaas", &text)]).ok();
        read += usize::from(java_result.is_some());
        for variant in encoding_variants(&text) {
            assert_eq!(
                parse_modules(&variant),
                java_result,
                "{:?}",
                String::from_utf8_lossy(&variant)
            );
        }
    }
    assert!(read > rounds(100), "{read}");
}

/// Sequences of up to three modules. Those that succeed need no KDC, since they do not initiate.
#[test]
fn jaas_control_flags_select_the_same_module_as_java() {
    const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule";
    let directory = TemporaryDirectory::new();
    let keytab = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../crates/security/kerberos/tests/tickets/zookeeper.keytab"
    );
    let keys = format!("useKeyTab=true keyTab=\"{keytab}\" storeKey=true isInitiator=false");
    let mut modules = Vec::new();
    for flag in ["required", "requisite", "sufficient", "optional"] {
        modules.extend([
            format!(
                "org.apache.zookeeper.server.auth.DigestLoginModule {flag} username=u# password=p;"
            ),
            format!("{KERBEROS} {flag} {keys} principal=\"zk/h#@R\" renewTicket=true;"),
            format!("{KERBEROS} {flag} doNotPrompt=true;"),
            format!("no.Such {flag};"),
        ]);
    }
    let mut random = rng();
    for _ in 0..rounds(300) {
        let count = random.usize(1..=3);
        let chosen = (0..count)
            .map(|at| modules[random.usize(..modules.len())].replace('#', &at.to_string()));
        let text = format!("Server {{\n{}\n}};", chosen.collect::<Vec<_>>().join("\n"));
        let section = JaasFile::parse(&text, &|_| None).expect("a file").logins("Server");
        let oxkeeper_result = section.ok().and_then(|mut section| {
            let name = section.open(|login, _| match login {
                Login::Digest(users) => Ok(users.own_credentials().expect("a user").0.to_owned()),
                Login::Kerberos(login) => login.principal.clone().ok_or("no principal"),
            });
            name.ok()
        });
        // A section that fails in Java because of a module behind the one that decides works here.
        match call_java(&["login", &write_file(&directory, "jaas", &text)]) {
            Ok(java_result) => assert_eq!(oxkeeper_result.as_ref(), java_result.first(), "{text}"),
            Err(refusal) => {
                assert!(oxkeeper_result.is_none_or(|name| name.contains('@')), "{text}\n{refusal}")
            }
        }
    }
}

#[test]
fn krb5_conf_is_parsed_as_in_java() {
    let (mut random, directory) = (rng(), TemporaryDirectory::new());
    for _ in 0..rounds(100) {
        let lines: [&[&str]; 9] = [
            &["", "# a", "; b", "stray words"],
            &["[libdefaults]", "[LibDefaults]", "[ libdefaults ]"],
            &["dns_lookup_kdc = false", "B = {\ndefault_realm = B\n}"],
            &["default_realm = A", "default_realm=\"A\"", "default_realm = 'A'\ndefault_realm = B"],
            &["[realms]", "[REALMS]"],
            &["A = {", "A={", "A =\n{", "A =\n{ kdc = first"],
            &["kdc = one", "kdc=one:88 two", "kdc = one, two", "kdc = 'one'"],
            &["", "kdc = three", "admin_server = four"],
            &["}"],
        ];
        let text = lines
            .map(|line| {
                [pick(&mut random, &["", "  ", "\t"]), pick(&mut random, line), "\n"].concat()
            })
            .concat();
        let java_result =
            call_java(&["krb5", &write_file(&directory, "krb5.conf", &text)]).expect(&text);
        for variant in encoding_variants(&text) {
            let profile = Profile::parse(&variant);
            let given = profile.rewritten().unwrap_or_else(|| text.clone());
            let hosts = given.lines().filter_map(|line| line.trim().strip_prefix("kdc"));
            let hosts: Vec<_> = hosts.map(|rest| rest.trim_start_matches([' ', '='])).collect();
            assert!(hosts.iter().all(|host| !host.contains(' ')), "{given}");
            assert_eq!(
                [profile.libdefaults_value("default_realm").expect(&text), &hosts.join(" ")],
                java_result[..],
                "{text}"
            );
        }
    }
}

#[test]
fn client_property_files_are_parsed_as_in_java() {
    const NAME: &str = "zookeeper.ssl.keyStore.password";
    let (mut random, directory) = (rng(), TemporaryDirectory::new());
    for _ in 0..rounds(40) {
        let parts: [&[&str]; 5] = [
            &["", "# a\\\n", "! b\n", "other=1\n", "  "],
            &[NAME],
            &["=", " = ", ":", " ", "\t=\t"],
            &["a", r"a\\b", r"\u00e4\u20ac", "a b # c", r"\ a\ ", "\"a\"", "a=b"],
            &["", "\n", " \n", "\nlast=2\n"],
        ];
        let text = parts.map(|choices| pick(&mut random, choices)).concat();
        let java_result =
            call_java(&["client", &write_file(&directory, "client", &text), NAME]).expect(&text);
        for variant in encoding_variants(&text) {
            let mut properties = Properties::default();
            properties.load_file(write_file(&directory, "client", &variant)).expect(&text);
            assert_eq!(properties.get(NAME), Some(&*java_result[0]), "{variant:?}");
        }
    }
}

//! Runs the `sh` blocks of a guide as printed, in order and in one shell, on a machine of their own
//! (`guides/machine.sh`). A `text` block is the expected output of the commands before it.
//!
//! `<!-- test: skip -->` excludes a block. `<!-- test: background -->` marks one that the reader
//! leaves running in another terminal; it is interrupted at the next section. The migration guide
//! needs ZooKeeper, and runs in `deployment/migration_guide.rs`.

use std::fs;
use std::process::Command;

use oxkeeper_compat_tests::servers::subject::{
    Subject, TemporaryDirectory, class_path, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::{mask_numbers, run};
use oxkeeper_testkit::manual::Page;

const SERVICE: &str = include_str!("guides/service.sh");
/// The time limit of a guide, as an argument of `timeout`. The guides' loops have none.
const TIME_LIMIT: &str = "120s";

#[test]
fn the_quick_start_runs_as_printed() {
    follow("docs/start/quick-start.md", "", "");
}

#[test]
fn the_application_test_examples_run_and_clean_up() {
    assert_eq!(follow("docs/start/application-tests.md", "", "jobs -r; ls /tmp"), "");
}

#[test]
fn the_backup_guide_restores_an_earlier_state() {
    let setup = format!("{SERVICE}oxkeeper cli create /at-0x2a\noxkeeper cli create /later");
    let root = follow("docs/operate/backup.md", &setup, "oxkeeper cli ls /");
    assert!(root.contains("at-0x2a") && !root.contains("later"), "{root}");
}

#[test]
fn the_undelete_runbook_restores_only_the_subtree() {
    let setup = format!(
        "{SERVICE}oxkeeper backup --server localhost --to snapshots\n\
         oxkeeper cli deleteall /app\noxkeeper cli create /later"
    );
    let check = "oxkeeper cli ls -R /\noxkeeper cli get /app/config";
    let state = follow("docs/runbooks/undelete.md", &setup, check);
    for expected in ["/app/workers", "/later", "version-35"] {
        assert!(state.lines().any(|line| line == expected), "{expected} is not in {state}");
    }
}

#[test]
fn the_subtree_guide_works_on_oxkeeper() {
    follow_subtree_guide("oxkeeper");
}

#[test]
fn the_subtree_guide_works_on_zookeeper() {
    let main = "org.apache.zookeeper.server.ZooKeeperServerMain";
    follow_subtree_guide(&format!("java -cp {} {main}", class_path(Subject::Java38)));
}

fn follow_subtree_guide(server: &str) {
    let setup = format!("server='{server}'\n{}", include_str!("guides/subtrees.sh"));
    let check = "for host in zk1 new1; do
        oxkeeper cli -server $host:2181 --auth-file new.txt find /app -acl digest:app:cdrwa
    done";
    let paths = "/app\n/app/config\n/app/jobs\n/app/jobs/running\n";
    assert_eq!(follow("docs/operate/subtrees.md", &setup, check), paths.repeat(2));
}

#[test]
fn expected_output_may_differ_only_in_numbers_roles_and_omissions() {
    let output = "zk1  leader   zxid 0x1f, 12 nodes\nok\n";
    assert!(has_line(output, "zk2 follower zxid 0x0, ... nodes"));
    for wrong in ["zk1 observer ...", "zk1 ... znodes", "... nodes ... zxid", "zk1 ... ok"] {
        assert!(!has_line(output, wrong), "{wrong}");
    }
}

/// Runs `setup`, the guide and `check`, and returns the output of `check`.
fn follow(path: &str, setup: &str, check: &str) -> String {
    let page = Page::read(path);
    assert!(page.examples("sh").count() > 1, "{path} has no commands");
    let directory = TemporaryDirectory::new();
    let script = format!("{setup}\n{}exec >/test/check 2>&1\n{check}\n", script(&page));
    fs::write(directory.path.join("script"), script).expect("the script");
    let mut command = Command::new("timeout");
    command.args([
        "--signal=KILL",
        TIME_LIMIT,
        "unshare",
        "--mount",
        "--net",
        "--pid",
        "--kill-child",
    ]);
    command.args(["bash", "-c", include_str!("guides/machine.sh"), "machine.sh"]);
    command.arg(oxkeeper_binary());
    let outcome = run(command, &directory.path, "");

    let read = |name: &str| fs::read_to_string(directory.path.join(name)).ok();
    let (mut output, mut missing) = (None, Vec::new());
    for (index, block) in page.blocks.iter().enumerate() {
        if block.language != "text" {
            output = read(&index.to_string());
            if let Some(text) = &output {
                println!("--- {}\n{}{text}", block.location, block.text);
            }
        } else if let (Some(output), None) = (output.take(), &block.directive) {
            let lines = block.text.lines().filter(|line| !has_line(&output, line));
            missing.extend(lines.map(|line| format!("{}: {line}", block.location)));
        }
    }
    let [checked, log] = ["check", "server.log"].map(|name| read(name).unwrap_or_default());
    assert_eq!(outcome.code, Some(0), "{}{checked}{log}", outcome.errors);
    assert!(missing.is_empty(), "the commands did not print {missing:#?}");
    checked
}

/// Returns the commands of a page. The output of each block goes to a file named by its index.
fn script(page: &Page) -> String {
    let (mut script, mut interruptions, mut section) = (String::new(), String::new(), "");
    for (index, block) in page.blocks.iter().enumerate().filter(|(_, it)| it.language == "sh") {
        if std::mem::replace(&mut section, &block.section) != block.section {
            script += &std::mem::take(&mut interruptions);
        }
        let commands = format!("exec >/test/{index} 2>&1\n{}", block.text);
        match block.directive.as_deref() {
            None => script += &commands,
            Some("skip") => {}
            Some("background") => {
                // Job control gives the block a process group, which Ctrl-C reaches as a whole.
                // Like a reader, the script continues once there is output and the server is up.
                // `kill` fails if the block has exited early.
                script += &format!(
                    "set -m\n({commands}) &\njob{index}=$!\nset +m\n\
                     until [ -s /test/{index} ] && oxkeeper 4lw srvr |& grep Mode:; \
                     do sleep 0.05; done >/dev/null\n"
                );
                interruptions += &format!("kill -INT -- -$job{index}\nwait $job{index} || true\n");
            }
            Some(other) => panic!("{}: unknown directive {other}", block.location),
        }
    }
    script + &interruptions
}

/// Returns whether a line of `output` contains the parts of `expected` between its `...`, in order.
fn has_line(output: &str, expected: &str) -> bool {
    let expected = normalised(expected);
    output.lines().map(normalised).any(|line| {
        let mut parts = expected.split("...").map(str::trim);
        parts.try_fold(line.as_str(), |rest, part| Some(rest.split_once(part)?.1)).is_some()
    })
}

/// Masks what differs from run to run: numbers, the spacing that depends on them, and who leads.
fn normalised(line: &str) -> String {
    let mut parts = line.split("0x");
    let mut text = parts.next().unwrap_or_default().to_owned();
    text.extend(parts.flat_map(|it| ["0", it.trim_start_matches(|c: char| c.is_ascii_hexdigit())]));
    let text = mask_numbers(&text).replace("follower", "leader");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

//! Counts the atomic instructions that the server executes for an operation, with few and with many
//! reactors. Locks consist of them.
//!
//! What reactors share shows in the places: a line that a read writes to more than once in a turn
//! of its reactor would go back and forth between processors. Valgrind counts the executions of
//! each instruction, `objdump` finds the atomic ones, and `addr2line` their lines in the source.

use crate::counts::Profiled;
use crate::frame::op;
use crate::pool::{Opening, Pace, Pool, Stop};
use crate::source::{self, Source};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// Number of places that are listed for each load.
const PLACES: usize = 8;
const OPERATIONS: u64 = 10_240;
/// The function that a reactor calls once a turn.
const TURN: &str = "epoll_wait";
/// Parts of the paths of code that is not ours.
const FOREIGN: [&str; 3] = ["/rustc/", "/registry/", "??"];

/// Title, source, sessions, outstanding requests of each.
type Load = (&'static str, fn() -> Box<dyn Source>, usize, usize);

const LOADS: &[Load] = &[
    ("getData, 16 x 16", || Box::new(source::reads(op::GET_DATA, 1000)), 16, 16),
    ("getData, 200 x 1", || Box::new(source::reads(op::GET_DATA, 1000)), 200, 1),
    ("setData, 16 x 16", || Box::new(source::writes("/bench", 1000, &[b'x'; 100])), 16, 16),
];

/// Runs the loads on servers with these numbers of reactors, and returns a report.
pub(crate) fn count(program: &Path, directory: &Path, reactors: &[usize]) -> io::Result<String> {
    let atomic = atomic_instructions(program)?;
    let mut report = "| load | reactors | atomic instructions an operation | turns an operation \
                      |\n|---|---|---|---|\n"
        .to_owned();
    let mut places = String::new();
    for reactors in reactors {
        let environment = format!("OXKEEPER_REACTORS={reactors}");
        let server = Profiled::start(
            program,
            directory,
            "",
            &environment,
            "--dump-instr=yes --compress-strings=no --compress-pos=no",
        )?;
        for (title, source, sessions, outstanding) in LOADS {
            let (mut pool, _) = Pool::open(server.server.address, Opening::gently(*sessions))?;
            let (mut source, pace) = (source(), Pace::Closed { outstanding: *outstanding });
            pool.run(&mut *source, pace, Stop::Count(OPERATIONS / 10))?;
            server.tell("zero")?;
            pool.run(&mut *source, pace, Stop::Count(OPERATIONS))?;
            let profile = Executions::read(&server.dump()?, program, &atomic);
            pool.close()?;
            let each = |count: u64| count as f64 / OPERATIONS as f64;
            let sum = profile.by_address.values().sum();
            writeln!(
                report,
                "| {title} | {reactors} | {:.3} | {:.3} |",
                each(sum),
                each(profile.turns)
            )
            .expect("a string takes all");
            writeln!(places, "\n{title}, {reactors} reactors, by place: an operation, a turn")
                .expect("a string takes all");
            for (place, count) in by_place(program, &profile)?.into_iter().take(PLACES) {
                let a_turn = count as f64 / profile.turns.max(1) as f64;
                writeln!(places, "  {:.3}  {a_turn:7.2}  {place}", each(count))
                    .expect("a string takes all");
            }
        }
    }
    Ok(report + &places)
}

/// Returns the addresses of the atomic instructions of a program.
fn atomic_instructions(program: &Path) -> io::Result<BTreeSet<u64>> {
    let mut objdump = Command::new("objdump")
        .args(["-d", "--no-show-raw-insn"])
        .arg(program)
        .stdout(Stdio::piped())
        .spawn()?;
    let lines = BufReader::new(objdump.stdout.take().expect("it is piped")).lines();
    let addresses = lines.map_while(Result::ok).filter_map(|line| atomic_address(&line)).collect();
    if objdump.wait()?.success() {
        Ok(addresses)
    } else {
        Err(io::Error::other("objdump cannot read the server"))
    }
}

/// Returns the address in a line of `objdump` if the instruction is atomic: one with the prefix
/// `lock`, or `xchg` with memory.
fn atomic_address(line: &str) -> Option<u64> {
    let (address, instruction) = line.trim_start().split_once(":\t")?;
    let is_atomic = instruction.starts_with("lock")
        || (instruction.starts_with("xchg") && instruction.contains('('));
    if is_atomic { u64::from_str_radix(address, 16).ok() } else { None }
}

/// What a profile says of the atomic instructions.
#[derive(Debug, Default, PartialEq, Eq)]
struct Executions {
    by_address: BTreeMap<u64, u64>,
    /// Turns of all reactors.
    turns: u64,
}

impl Executions {
    fn read(profile: &str, program: &Path, atomic: &BTreeSet<u64>) -> Self {
        let mut executions = Self::default();
        let (mut is_program, mut called, mut is_call) = (false, "", false);
        for line in profile.lines() {
            if let Some(object) = line.strip_prefix("ob=") {
                is_program = Path::new(object) == program;
            } else if let Some(function) = line.strip_prefix("cfn=") {
                called = function;
            } else if let Some(calls) = line.strip_prefix("calls=") {
                // The next line has the cost of the callee.
                is_call = true;
                if called == TURN {
                    executions.turns += calls
                        .split(' ')
                        .next()
                        .and_then(|count| count.parse::<u64>().ok())
                        .unwrap_or(0);
                }
            } else if let Some(cost) = line.strip_prefix("0x")
                && !std::mem::take(&mut is_call)
                && is_program
                && let [address, _, count] = cost.split(' ').collect::<Vec<_>>()[..]
                && let (Ok(address), Ok(count)) =
                    (u64::from_str_radix(address, 16), count.parse::<u64>())
                && atomic.contains(&address)
            {
                *executions.by_address.entry(address).or_default() += count;
            }
        }
        executions
    }
}

/// Sums up the executions by the innermost line of our own code, the most frequent first.
fn by_place(program: &Path, executions: &Executions) -> io::Result<Vec<(String, u64)>> {
    let addresses: Vec<String> =
        executions.by_address.keys().map(|address| format!("{address:#x}")).collect();
    let output = Command::new("addr2line")
        .args(["-i", "-a", "-e"])
        .arg(program)
        .args(&addresses)
        .output()?;
    let mut places: BTreeMap<String, u64> = BTreeMap::new();
    for (lines, count) in own_lines(&String::from_utf8_lossy(&output.stdout))
        .into_iter()
        .zip(executions.by_address.values())
    {
        *places.entry(lines).or_default() += count;
    }
    let mut places: Vec<_> = places.into_iter().collect();
    places.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    Ok(places)
}

/// Returns the innermost line of our own code for each address in the output of `addr2line`, or the
/// outermost one of the library.
fn own_lines(output: &str) -> Vec<String> {
    let mut found: Vec<String> = Vec::new();
    let mut is_own = false;
    for line in output.lines() {
        if line.starts_with("0x") {
            found.push(String::new());
            is_own = false;
        } else if let Some(last) = found.last_mut()
            && !is_own
        {
            is_own = !FOREIGN.iter().any(|part| line.contains(part));
            let parts: Vec<&str> =
                line.split(' ').next().unwrap_or(line).rsplitn(4, '/').take(3).collect();
            *last = parts.into_iter().rev().collect::<Vec<_>>().join("/");
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executions_of_atomic_instructions_are_summed_up_without_those_of_callees() {
        let lines = [
            "  1d05f4:\tlock decq 0x10(%rdi)",
            "  1d0600:\txchg   %eax,(%rsi)",
            "  1d0604:\txchg   %ax,%ax",
            "  1d0608:\tmov %rax,(%rsi)",
        ];
        let atomic: BTreeSet<u64> = lines.iter().filter_map(|line| atomic_address(line)).collect();
        assert_eq!(atomic, [0x1d05f4, 0x1d0600].into());
        let profile = "ob=/bin/server\nfn=a\n0x1d05f4 7 3\n0x1d0608 7 3\ncfn=epoll_wait\ncalls=5 \
                       0x1d05f4 1\n0x1d05f4 8 1000\n0x1d05f4 9 4\nob=/lib/libc.so\n0x1d05f4 7 50\n";
        let expected = Executions { by_address: [(0x1d05f4, 7)].into(), turns: 5 };
        assert_eq!(Executions::read(profile, Path::new("/bin/server"), &atomic), expected);
    }

    #[test]
    fn a_place_is_the_innermost_line_of_our_own() {
        let output = "0x1\n/rustc/1/library/std/mutex.rs:5\n/source/server/src/runtime/reactor.rs:\
                      9 (discriminator \
                      2)\n/source/server/src/a.rs:1\n0x2\n/rustc/1/library/std/x.rs:5\n/rustc/1/\
                      library/std/thread/park.rs:6\n";
        assert_eq!(own_lines(output), ["src/runtime/reactor.rs:9", "std/thread/park.rs:6"]);
    }
}

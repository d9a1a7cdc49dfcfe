//! Passes a history to the linearizability checker Porcupine. The Go program in
//! `compat-tests/porcupine` has the model; it ignores zxids.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::checkers::consistency::SyncGuarantee;
use crate::loads::recorded_load::{Action, Event, History, Op, Outcome, Stat};
use crate::servers::tools;
use crate::support::paths::{target_directory, workspace};

/// Describes each register whose history is not linearizable. No request spans two registers, so
/// they can be checked separately.
///
/// # Panics
/// If the checker is missing, or exits without a verdict.
pub fn check(history: &History, syncs: SyncGuarantee) -> Vec<String> {
    let checker = target_directory().join("porcupine");
    assert!(checker.exists(), "{checker:?} is missing: run `cargo xtask prerequisites porcupine`");
    let is_linearizable = |event: &&Event| match event.action {
        Action::Write { .. } => true,
        Action::Read { is_synced } => is_synced && syncs == SyncGuarantee::Linearizable,
    };
    let check_register = |register| {
        let events: Value = history.of(register).filter(is_linearizable).map(encode).collect();
        let run = tools::run(Command::new(&checker), &workspace(), &events.to_string());
        match run.code {
            Some(0) => None,
            Some(1) => Some(format!("register {register} is not linearizable: {}", run.output)),
            _ => panic!("Porcupine gave no verdict on register {register}: {run:?}"),
        }
    };
    (0..history.registers).filter_map(check_register).collect()
}

fn encode(event: &Event) -> Value {
    let nanoseconds = |time: Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
    let mut encoded = json!({
        "call": nanoseconds(event.started),
        "return": nanoseconds(event.ended),
        "text": format!("{event:?}"),
    });
    if let Action::Write { value, ops } = &event.action {
        encoded["value"] = json!(value);
        encoded["ops"] = ops.iter().map(encode_op).collect();
    }
    match event.outcome {
        Outcome::Unknown => encoded["unknown"] = json!(true),
        Outcome::Written { stat, sequence, .. } => {
            encoded["reply"] = json!({"stat": stat.map(encode_stat), "sequence": sequence});
        }
        Outcome::Refused { error, .. } => encoded["reply"] = json!({"error": error}),
        Outcome::Seen { value, stat } => {
            encoded["value"] = json!(value);
            encoded["reply"] = json!({"stat": encode_stat(stat)});
        }
    }
    encoded
}

fn encode_op(op: &Op) -> Value {
    match op {
        Op::SetData { version } => json!({"type": "setData", "version": version.unwrap_or(-1)}),
        Op::Create => json!({"type": "create"}),
        Op::Delete { sequence } => json!({"type": "delete", "sequence": sequence}),
    }
}

fn encode_stat(stat: Stat) -> Value {
    json!({"version": stat.version, "cversion": stat.cversion, "numChildren": stat.num_children})
}

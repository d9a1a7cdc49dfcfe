//! Suggests a command for a mistyped one.

use crate::commands;

/// If more commands than this are similar, the message refers to `help` instead of listing them.
const MAX_SUGGESTIONS: usize = 4;

/// Pairs of a command name from other shells and our equivalent. They take precedence over similar
/// spelling, which would suggest the recursive `rmr` for `rm`.
const SYNONYMS: [(&str, &str); 8] = [
    ("cat", "get"),
    ("grep", "find"),
    ("list", "ls"),
    ("mkdir", "create"),
    ("put", "set"),
    ("remove", "delete"),
    ("rm", "delete"),
    ("touch", "create"),
];

/// Returns the message for an unknown command on a terminal.
pub(crate) fn for_unknown_command(typed: &str) -> String {
    let similar = similar_commands(&typed.to_lowercase());
    let advice = if (1..=MAX_SUGGESTIONS).contains(&similar.len()) {
        format!("Did you mean `{}`?", similar.join("` or `"))
    } else {
        "`help` lists all commands.".to_owned()
    };
    format!("Command not found: {typed}. {advice}")
}

/// Returns the commands with the most similar spelling, or else those that begin with the text.
fn similar_commands(typed: &str) -> Vec<&'static str> {
    if let Some((_, command)) = SYNONYMS.iter().find(|(synonym, _)| *synonym == typed) {
        return vec![command];
    }

    let mut names = commands::names();
    let distance = |name: &str| strsim::osa_distance(typed, &name.to_lowercase());
    let allowed = (typed.chars().count() / 3).clamp(1, 3);
    match names.iter().map(|name| distance(name)).min() {
        Some(least) if least <= allowed => names.retain(|name| distance(name) == least),
        _ => names.retain(|name| name.to_lowercase().starts_with(typed)),
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_commands_are_suggested() {
        for (typed, advice) in [
            ("craete", "Did you mean `create`?"),
            ("sl", "Did you mean `ls`?"),
            ("GETACL", "Did you mean `getAcl`?"),
            ("lss", "Did you mean `ls` or `ls2`?"),
            ("getEph", "Did you mean `getEphemerals`?"),
            ("rm", "Did you mean `delete`?"),
            ("frobnicate", "`help` lists all commands."),
            ("", "`help` lists all commands."),
        ] {
            assert_eq!(for_unknown_command(typed), format!("Command not found: {typed}. {advice}"));
        }
    }
}

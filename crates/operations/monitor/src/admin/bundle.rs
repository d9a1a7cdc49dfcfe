//! Joins the console's JavaScript modules into one script, so that the build needs no Node.js.
//!
//! Each module becomes a function that returns its exports. Only these forms are translated, as
//! Prettier lays them out. Other forms are not supported.
//!
//! - `import * as name from './file.js';` and `import { a, b } from './file.js';`
//! - `export` before `function`, `async function`, `class` or `const` with one name.

/// The declarations that may follow `export`. `let` is not supported: exports are copied when a
/// module's function returns, so an importer would not see later assignments.
const EXPORTS: [&str; 4] = ["function ", "async function ", "class ", "const "];

/// Joins modules, given as `(path, source)`, into one script. File names must be unique, and each
/// module must follow the modules that it imports.
pub(super) fn bundle(modules: &[(&str, &str)]) -> String {
    let mut script = String::new();
    for (path, source) in modules {
        script += &format!("const {} = (() => {{\n{}}})();\n", variable(path), body(source));
    }
    script
}

/// Translates a module into a function body: imports become `const` bindings, and a final `return`
/// lists the exports.
fn body(source: &str) -> String {
    let mut body = String::new();
    let mut exports = Vec::new();
    let mut is_in_import = false;

    for mut line in source.lines() {
        if let Some(bindings) = line.strip_prefix("import ") {
            is_in_import = true;
            body += "const ";
            line = bindings.trim_start_matches("* as ");
        } else if let Some(name) = exported_name(line) {
            exports.push(name);
            line = line.trim_start_matches("export ");
        }

        match line.split_once(" from '") {
            Some((bindings, path)) if is_in_import => {
                is_in_import = false;
                body += &format!("{bindings} = {};\n", variable(path.trim_end_matches("';")));
            }
            _ => body += &format!("{line}\n"),
        }
    }

    body + &format!("return {{ {} }};\n", exports.join(", "))
}

fn exported_name(line: &str) -> Option<&str> {
    let declaration = line.strip_prefix("export ")?;
    let rest = EXPORTS.iter().find_map(|keyword| declaration.strip_prefix(keyword))?;
    rest.split([' ', '(']).next()
}

/// Returns the name of the variable that holds a module's exports.
fn variable(path: &str) -> String {
    let file = path.rsplit_once('/').map_or(path, |(_, file)| file);
    format!("${}", file.trim_end_matches(".js"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_returns_its_exports() {
        let source = "export const A = 1;\nexport async function b() {}\nexport class C {}\n";
        assert_eq!(
            bundle(&[("views/tree.js", source)]),
            "const $tree = (() => {\nconst A = 1;\nasync function b() {}\nclass C {}\n\
             return { A, b, C };\n})();\n"
        );
    }

    #[test]
    fn imports_read_the_variables_of_other_modules() {
        let source = "import * as api from './api.js';\r\nimport {\n  a,\n} from '../dom.js';\n\
                      b(' from ');\n";
        assert_eq!(
            body(source),
            "const api = $api;\nconst {\n  a,\n} = $dom;\nb(' from ');\nreturn {  };\n"
        );
    }

    #[test]
    fn mutable_export_is_not_translated() {
        assert!(body("export let a = 1;\n").starts_with("export let"));
    }
}

//! Parameterised tests whose cases can be listed and run by name.

/// Defines a module with one test for each case.
///
/// Each test calls the function with the case's full name, which suits `Ensemble::new`, followed by
/// the case's arguments. An ignored case belongs to a later tier.
///
/// ```text
/// cases!(kills_lose_no_write, kill_each_member, [
///     oxkeeper_leader([Java39, Java39, server_under_test()]),
///     #[ignore = "part of the release check"]
///     java39_leader([server_under_test(), server_under_test(), Java39]),
/// ]);
/// ```
#[macro_export]
macro_rules! cases {
    ($module:ident, $run:ident, [
        $($(#[$attribute:meta])* $case:ident($($argument:expr),* $(,)?)),+ $(,)?
    ]) => {
        mod $module {
            use super::*;
            $(
                #[test]
                $(#[$attribute])*
                fn $case() {
                    super::$run(concat!(module_path!(), "::", stringify!($case)), $($argument),*);
                }
            )+
        }
    };
}

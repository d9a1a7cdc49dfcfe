//! Collects and reports the results of all benchmarks.
//!
//! A benchmark records each measurement in [`Samples`], which can be saved, loaded, rendered as a
//! table and checked against expectations. [`replace_section`] puts the text into a document.

mod expectations;
mod markdown;
mod samples;

pub use expectations::Limit;
pub use markdown::{as_printed, distinct, grouped, number, replace_section, significant, table};
pub use samples::{Sample, Samples, append_range, median, with_range};

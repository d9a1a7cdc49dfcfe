//! Prints the memory of a znode beside its name and data, for two shapes of tree:
//!
//!     cargo run --release -p oxkeeper-ledger --example memory [nodes]
//!
//! The allocated bytes are exact. The resident ones also contain what the allocator and the kernel
//! add; they need a million nodes to be right.

#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, reason = "a measurement reads a file")]

mod shapes;

use oxkeeper_tree::{Tree, TreeOptions};
use peak_alloc::PeakAlloc;
use shapes::{Filler, SHAPES, resident_bytes};

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

fn main() {
    let nodes =
        std::env::args().nth(1).map_or(100_000, |text| text.parse().expect("a number of nodes"));

    // All trees stay, so that none uses the freed memory of another.
    let mut trees = Vec::new();
    for (name, shape) in SHAPES {
        let allocated = ALLOCATOR.current_usage();
        let resident = resident_bytes();
        let mut tree = Tree::new(TreeOptions::default());
        let mut filler = Filler::new(&mut tree);
        filler.fill(shape, nodes);

        let created = filler.nodes;
        let contents = filler.name_and_data_bytes;
        let beside = |bytes: usize| (bytes as f64 - contents as f64) / created as f64;
        println!(
            "{name}: {created} nodes with {:.1} bytes of name and data; beside them {:.1} \
             allocated, {:.1} resident",
            contents as f64 / created as f64,
            beside(ALLOCATOR.current_usage() - allocated),
            beside(resident_bytes() - resident),
        );
        trees.push(tree);
    }
}

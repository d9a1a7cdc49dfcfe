//! Omits from `dump`, `watches` and `watches_by_path` the paths that their caller could not list on
//! the client port.

use crate::limits::can_list_children;
use oxkeeper_auth::Identity;
use oxkeeper_monitor::four_letter::{Entry, Listing};
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use std::fmt;

/// The part of a listing that a caller may see.
pub(super) struct Listable<'a> {
    pub listing: Option<&'a dyn Listing>,
    /// Whether the listing has the sessions of each path, rather than the paths of each session.
    pub is_by_path: bool,
    pub dispatcher: &'a Dispatcher,
    /// `None` if no client port would admit the caller.
    pub ids: Option<&'a [Identity]>,
}

impl Listable<'_> {
    fn can_list(&self, parent: &str) -> bool {
        let Self { dispatcher, ids, .. } = self;
        ids.is_some_and(|ids| {
            can_list_children(&dispatcher.services, &dispatcher.tree(), ids, parent)
        })
    }
}

impl Listing for Listable<'_> {
    fn walk(&self, each: &mut dyn FnMut(Entry<'_>) -> fmt::Result) -> fmt::Result {
        let Some(listing) = self.listing else { return Ok(()) };

        // Siblings mostly follow each other, so the verdict on the last parent saves most lookups.
        let mut last_parent = String::new();
        let mut is_listable = self.can_list(&last_parent);
        listing.walk(&mut |entry| {
            if let Entry::Path(path) = entry {
                let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
                if parent != last_parent {
                    parent.clone_into(&mut last_parent);
                    is_listable = self.can_list(parent);
                }
            }

            let is_session_key = matches!(entry, Entry::Session(_)) && !self.is_by_path;
            if is_listable || is_session_key { each(entry) } else { Ok(()) }
        })
    }
}

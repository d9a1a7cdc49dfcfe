//! An empty placeholder tree. A server holds it after freeing its tree to make room for loading
//! another one.

use super::{ROOT, Tree};
use oxkeeper_proto::Zxid;

/// The zxid that marks a placeholder. It is lower than the zxid of any real state, even of one
/// whose data was lost, so a placeholder never satisfies a wait for a zxid.
const PLACEHOLDER_ZXID: Zxid = Zxid(-2);

impl Tree {
    /// Returns an empty stand-in for this tree. It keeps the ACL of `/`, which authorises operators
    /// even while the server is not serving.
    #[must_use]
    pub fn placeholder(&self) -> Self {
        let root_acl = self.acls.list(self.slots.get(ROOT).acl).clone();

        let mut placeholder = Self::new(self.options);
        placeholder.slots.get_mut(ROOT).acl = placeholder.acls.acquire_list(root_acl);
        placeholder.last_zxid = PLACEHOLDER_ZXID;
        placeholder
    }

    /// Returns whether this is a [placeholder](Self::placeholder), which says nothing about the
    /// znodes and sessions that exist.
    pub fn is_placeholder(&self) -> bool {
        self.last_zxid == PLACEHOLDER_ZXID
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TreeOptions;
    use oxkeeper_proto::acl::read_only;

    #[test]
    fn a_placeholder_keeps_the_root_acl() {
        let mut tree = Tree::new(TreeOptions::default());
        tree.slots.get_mut(ROOT).acl = tree.acls.acquire_list(read_only());

        let placeholder = tree.placeholder();
        assert!(placeholder.is_placeholder() && !tree.is_placeholder());
        assert_eq!(placeholder.get("/").unwrap().acl()[..], read_only()[..]);
    }
}

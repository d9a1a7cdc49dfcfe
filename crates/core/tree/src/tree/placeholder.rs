//! An empty placeholder tree. A server holds it after freeing its tree to make room for loading
//! another one.

use super::{ROOT, Tree};
use oxkeeper_proto::Zxid;

/// The zxid that marks a placeholder. It is lower than the zxid of any real tree, even of a server
/// that has lost its data. Code that waits until the tree has reached some zxid therefore never
/// accepts a placeholder.
const PLACEHOLDER_ZXID: Zxid = Zxid(-2);

impl Tree {
    /// Returns an empty stand-in for this tree. The ACL of `/` is copied into it, because that ACL
    /// decides who may run admin commands, and these must work while the server has no real tree.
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

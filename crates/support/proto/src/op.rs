//! The table of operations: one row for each code that ZooKeeper knows, and for those of ClickHouse
//! Keeper's extensions that Oxkeeper has.
//!
//! Code that treats operations differently matches on [`OpKind`] without a `_` arm. When a row is
//! added, the compiler then reports each place that must handle it.

/// The number of an operation in requests, and of its transaction in logs. It may be an unknown
/// one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct OpCode(pub i32);

macro_rules! has_path {
    (path) => {
        true
    };
    (-) => {
        false
    };
}

macro_rules! origin {
    (keeper) => {
        " A ClickHouse Keeper extension."
    };
    ($since:literal) => {
        concat!(" Since ZooKeeper ", $since, ".")
    };
}

macro_rules! is_keepers {
    (keeper) => {
        true
    };
    ($since:literal) => {
        false
    };
}

/// Lowest code of an operation. [`KINDS`] begins with it.
const MIN_CODE: i32 = -11;
/// Highest code of an operation.
const MAX_CODE: i32 = 503;
const CODES: usize = (MAX_CODE - MIN_CODE + 1) as usize;

/// The kind of each code from [`MIN_CODE`] to [`MAX_CODE`]. It is a table because each request
/// looks its code up several times.
const KINDS: [Option<OpKind>; CODES] = {
    let mut kinds = [None; CODES];
    let mut index = 0;
    while index < kinds.len() {
        kinds[index] = OpCode(index as i32 + MIN_CODE).find_kind();
        index += 1;
    }
    kinds
};

impl OpCode {
    /// Returns the operation, if it is a known one.
    #[inline]
    pub const fn kind(self) -> Option<OpKind> {
        let index = self.0.wrapping_sub(MIN_CODE) as u32 as usize;
        if index < KINDS.len() { KINDS[index] } else { None }
    }
}

macro_rules! operations {
    ($($group:ident($kind:ident): $group_doc:literal {
        $($variant:ident $constant:ident $code:literal $name:literal $short_name:literal $path:tt $since:tt $doc:literal;)*
    })*) => {
        /// A known operation, grouped by who executes it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum OpKind {
            $(#[doc = $group_doc] $group($kind),)*
        }

        $(
            #[doc = $group_doc]
            #[derive(Clone, Copy, Debug, PartialEq, Eq)]
            #[repr(i32)]
            pub enum $kind {
                $(#[doc = $doc] $variant = $code,)*
            }
        )*

        const _: () = {
            $($(assert!(OpCode($code).kind().is_some(), "a code is beyond MIN_CODE or MAX_CODE");)*)*
        };

        impl OpCode {
            $($(#[doc = concat!($doc, origin!($since))] pub const $constant: OpCode = OpCode($code);)*)*

            const fn find_kind(self) -> Option<OpKind> {
                Some(match self.0 {
                    $($($code => OpKind::$group($kind::$variant),)*)*
                    _ => return None,
                })
            }

            /// Returns the name that ZooKeeper prints, if the operation is a known one.
            pub const fn name(self) -> Option<&'static str> {
                Some(match self.0 {
                    $($($code => $name,)*)*
                    _ => return None,
                })
            }

            /// Returns the name as the `cons` command shows it: `NA` where ZooKeeper has none.
            pub const fn short_name(self) -> &'static str {
                match self.0 {
                    $($($code => $short_name,)*)*
                    _ => "NA",
                }
            }

            /// Returns whether only Keeper's extensions have the operation. It is unknown to
            /// ZooKeeper, and on connections that do not support the extensions.
            #[inline]
            pub const fn is_keepers(self) -> bool {
                match self.0 {
                    $($($code => is_keepers!($since),)*)*
                    _ => false,
                }
            }

            /// Returns whether the request's record begins with a path.
            pub const fn has_path(self) -> bool {
                match self.0 {
                    $($($code => has_path!($path),)*)*
                    _ => false,
                }
            }
        }
    };
}

#[rustfmt::skip]
operations! {
        // variant           constant                 code  name                   `cons`    path
        // since    effect
    Read(ReadKind): "Answered from the committed tree, in the order of the connection's requests." {
        Exists               EXISTS                      3  "exists"               "EXIS"    path  "3.0.0"  "Asks for a Stat.";
        GetData              GET_DATA                    4  "getData"              "GETD"    path  "3.0.0"  "Asks for data.";
        GetAcl               GET_ACL                     6  "getACL"               "GETA"    path  "3.0.0"  "Asks for an ACL.";
        GetChildren          GET_CHILDREN                8  "getChildren"          "GETC"    path  "3.0.0"  "Asks for names of children.";
        Ping                 PING                       11  "ping"                 "PING"    -     "3.0.0"  "Keeps a session.";
        GetChildren2         GET_CHILDREN2              12  "getChildren2"         "GETC"    path  "3.3.0"  "Asks for names of children and the Stat.";
        CheckWatches         CHECK_WATCHES              17  "checkWatches"         "CHKW"    path  "3.5.0"  "Asks whether there is a watch.";
        RemoveWatches        REMOVE_WATCHES             18  "removeWatches"        "REMW"    path  "3.5.0"  "Removes watches.";
        MultiRead            MULTI_READ                 22  "multiRead"            "MLTR"    -     "3.6.0"  "Combines several reads.";
        SetWatches           SET_WATCHES               101  "setWatches"           "SETW"    -     "3.0.0"  "Registers watches again after a reconnect.";
        GetEphemerals        GET_EPHEMERALS            103  "getEphemerals"        "GETE"    path  "3.6.0"  "Asks for the session's ephemerals.";
        GetAllChildrenNumber GET_ALL_CHILDREN_NUMBER   104  "getAllChildrenNumber" "GETACN"  path  "3.6.0"  "Asks for the number of descendants.";
        SetWatches2          SET_WATCHES2              105  "setWatches2"          "STW2"    -     "3.6.0"  "Registers watches again after a reconnect, persistent ones too.";
        AddWatch             ADD_WATCH                 106  "addWatch"             "ADDW"    path  "3.6.0"  "Adds a persistent watch.";
        WhoAmI               WHO_AM_I                  107  "whoAmI"               "HOMI"    -     "3.7.0"  "Asks for the connection's identities.";
        KeeperFlags          KEEPER_FLAGS              497  "getData"              "GETD"    -     keeper   "What a front makes of the `getData` for the feature flags; no client may send it.";
        KeeperMultiRead      KEEPER_MULTI_READ         498  "multiRead"            "MLTR"    -     keeper   "What a front makes of ClickHouse's `multiRead`; no client may send it.";
        FilteredList         FILTERED_LIST             500  "filteredList"         "GETC"    path  keeper   "Asks for names of ephemeral or persistent children and the Stat.";
    }
    Write(WriteKind): "Becomes a transaction that the ensemble agrees on." {
        Create               CREATE                      1  "create"               "CREA"    path  "3.0.0"  "Creates a znode.";
        Delete               DELETE                      2  "delete"               "DELE"    path  "3.0.0"  "Deletes a znode.";
        SetData              SET_DATA                    5  "setData"              "SETD"    path  "3.0.0"  "Replaces data.";
        SetAcl               SET_ACL                     7  "setACL"               "SETA"    path  "3.0.0"  "Replaces an ACL.";
        Multi                MULTI                      14  "multi"                "MULT"    -     "3.4.0"  "Carries out several writes, or none of them.";
        Create2              CREATE2                    15  "create2"              "CREA"    path  "3.5.0"  "Creates a znode and asks for its Stat.";
        Reconfig             RECONFIG                   16  "reconfig"             "RECO"    -     "3.5.0"  "Changes the ensemble.";
        CreateContainer      CREATE_CONTAINER           19  "createContainer"      "CREA"    path  "3.5.1"  "Creates a container.";
        CreateTtl            CREATE_TTL                 21  "createTTL"            "CREA"    path  "3.5.3"  "Creates a znode with a time to live.";
        KeeperMulti          KEEPER_MULTI              499  "multi"                "MULT"    -     keeper   "What a front makes of a `multi` with one of the next three; no client may send it.";
        CheckNotExists       CHECK_NOT_EXISTS          501  "checkNotExists"       "CHEC"    path  keeper   "Fails if a znode exists.";
        CreateIfNotExists    CREATE_IF_NOT_EXISTS      502  "createIfNotExists"    "CREA"    path  keeper   "Creates a znode unless it exists.";
        RemoveRecursive      REMOVE_RECURSIVE          503  "removeRecursive"      "DELE"    path  keeper   "Deletes a subtree.";
    }
    Control(ControlKind): "Concerns the connection: its order, its identities, its end." {
        Sync                 SYNC                        9  "sync"                 "SYNC"    path  "3.0.0"  "Waits for everything that was committed before.";
        Auth                 AUTH                      100  "auth"                 "NA"      -     "3.0.0"  "Adds an identity.";
        Sasl                 SASL                      102  "sasl"                 "NA"      -     "3.4.0"  "A step of a SASL exchange.";
        CloseSession         CLOSE_SESSION             -11  "closeSession"         "CLOS"    -     "3.0.0"  "Ends a session.";
    }
    Internal(InternalKind): "No request by itself: a part of a multi, a transaction or a type of message." {
        Notification         NOTIFICATION                0  "notification"         "NA"      -     "3.0.0"  "The type of a notification.";
        Check                CHECK                      13  "check"                "CHEC"    path  "3.4.0"  "Compares a version; only within a multi.";
        DeleteContainer      DELETE_CONTAINER           20  "deleteContainer"      "DELE"    path  "3.5.1"  "Deletes a container or TTL znode that is due; only the server asks for it.";
        CreateSession        CREATE_SESSION            -10  "createSession"        "SESS"    -     "3.0.0"  "Opens a session; a transaction only.";
        Error                ERROR                      -1  "error"                "NA"      -     "3.0.0"  "A refused write; a transaction only.";
    }
}

impl From<ReadKind> for OpCode {
    #[inline]
    fn from(kind: ReadKind) -> Self {
        OpCode(kind as i32)
    }
}

impl OpCode {
    /// Returns whether this is a write. Closing a session is not, nor is a `check` by itself.
    #[inline]
    pub const fn is_write(self) -> bool {
        matches!(self.kind(), Some(OpKind::Write(_)))
    }

    /// Returns whether this counts as a read in metrics and logs. `sync` does, although the leader
    /// answers it.
    #[inline]
    pub const fn is_read(self) -> bool {
        matches!(self.kind(), Some(OpKind::Read(_) | OpKind::Control(ControlKind::Sync)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opcodes_round_trip_through_op_kind() {
        let codes: Vec<OpCode> = (-20..999).map(OpCode).filter(|op| op.kind().is_some()).collect();
        assert_eq!(codes.len(), 40);
        assert!(codes.iter().all(|op| op.is_keepers() == (497..=503).contains(&op.0)));
        for op in codes {
            if let Some(OpKind::Read(kind)) = op.kind() {
                assert_eq!(OpCode::from(kind), op);
            }
            assert!(op.name().is_some() && !(op.is_read() && op.is_write()), "{op:?}");
        }
        for unknown in [OpCode(10), OpCode(23), OpCode(504), OpCode(i32::MIN)] {
            assert_eq!(
                (unknown.kind(), unknown.name(), unknown.short_name(), unknown.has_path()),
                (None, None, "NA", false)
            );
        }
    }
}

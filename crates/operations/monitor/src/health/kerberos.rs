//! Describes the problems that the health check `kerberos` reports.

/// A Kerberos file or ticket that the next restart or failover may need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosProblem {
    /// The file or principal, which tells problems apart.
    pub subject: String,
    /// What is wrong.
    pub message: String,
    /// What to do.
    pub remedy: &'static str,
}

impl KerberosProblem {
    /// `krb5.conf` or an included file is broken.
    #[must_use]
    pub fn configuration(cause: &str) -> Self {
        Self {
            subject: "krb5.conf".to_owned(),
            message: format!("the Kerberos configuration is unusable: {cause}"),
            remedy: "correct the file, or its owner and mode, before the next restart; the \
                     previous configuration stays active",
        }
    }

    /// A keytab is unreadable or corrupt, or lacks the principal.
    #[must_use]
    pub fn keytab(file: &str, cause: &str) -> Self {
        Self {
            subject: file.to_owned(),
            message: format!("a Kerberos keytab is unusable: {cause}"),
            remedy: "restore the keytab, and make it readable for the server's user",
        }
    }

    /// The ticket for a service cannot be obtained or renewed.
    #[must_use]
    pub fn ticket(service: &str, cause: &str) -> Self {
        Self {
            subject: service.to_owned(),
            message: format!("the Kerberos ticket for {service} cannot be renewed: {cause}"),
            remedy: "check each KDC, and that the keytab has the current key; a failover needs \
                     valid tickets",
        }
    }
}

//! Finds the consoles of all members, whose ports are not in the `server.N` lines.

use super::ClientAdmin;
use super::fan_out::FanOut;
use crate::refusal::Refusal;
use oxkeeper_admin_api::console::Consoles;
use oxkeeper_admin_api::members::{Console, ConsoleResponse};
use oxkeeper_config::Exposure;

impl ClientAdmin {
    /// Asks all members where they serve their consoles.
    ///
    /// # Errors
    /// Too many queries are running.
    pub(crate) fn consoles(&self) -> Result<Consoles, Refusal> {
        let work = || {
            let answers = FanOut::new(self).query_all(&Console {});
            let consoles = answers.iter().map(|answer| answer.with_member(answer.response.clone()));
            Ok(Consoles { consoles: consoles.collect() })
        };
        self.throttle.run(|| self.is_stopping(), work)
    }
}

pub(super) fn own_console(client_admin: &ClientAdmin, _: &Console) -> ConsoleResponse {
    match &client_admin.dispatcher.services.config.operator.admin {
        Some(admin) if admin.console != Exposure::Disabled => ConsoleResponse {
            port: Some(admin.port).filter(|port| *port != 0),
            address: admin.address.filter(|address| !address.is_unspecified()),
            requires_https: admin.force_https,
        },
        _ => ConsoleResponse::default(),
    }
}

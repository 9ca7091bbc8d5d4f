//! Commands and outcomes for which the released types of the simulated log and messages have no room.
//!
//! A placeholder travels in their place. The oracle keeps the command by its request ID, and the outcome by its revision.
use std::collections::BTreeMap;

use ancho_control::state::{AnyCommand, AnyOutcome, AnyRequest, AnyResponse, Command, Outcome, Request, Response};
use ancho_core::{ids::RequestId, release::ClusterVersion};

#[derive(Debug, Default)]
pub(crate) struct Added {
    commands: BTreeMap<RequestId, AnyCommand>,
    outcomes: BTreeMap<u64, AnyOutcome>,
}

impl Added {
    pub(crate) fn pack(&mut self, AnyRequest { id, now_ms, command }: AnyRequest) -> Request {
        let command = match command {
            AnyCommand::Released(command) => command,
            added => {
                self.commands.insert(id, added);
                // No stamper, fence or check looks at this one.
                Command::AbortWrites { writes: Vec::new() }
            }
        };
        Request { id, now_ms, command }
    }

    pub(crate) fn unpack(&self, request: &Request) -> AnyRequest {
        let command = self.commands.get(&request.id).cloned().unwrap_or_else(|| request.command.clone().into());
        AnyRequest { id: request.id, now_ms: request.now_ms, command }
    }

    /// The cluster version that a packed request needs.
    pub(crate) fn since(&self, request: &Request) -> ClusterVersion {
        self.commands.get(&request.id).map_or_else(|| request.command.since(), AnyCommand::since)
    }

    pub(crate) fn pack_response(&mut self, AnyResponse { outcome, revision }: AnyResponse) -> Response {
        let outcome = outcome.map(|outcome| match outcome {
            AnyOutcome::Released(outcome) => outcome,
            added => {
                self.outcomes.insert(revision, added);
                Outcome::Done
            }
        });
        Response { outcome, revision }
    }

    pub(crate) fn unpack_response(&self, response: &Response) -> AnyResponse {
        match self.outcomes.get(&response.revision) {
            Some(added) => AnyResponse { outcome: Ok(added.clone()), revision: response.revision },
            None => response.clone().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use ancho_control::state::{AnyWrapper, WriteRequest};
    use ancho_core::ids::TableId;

    use super::*;

    #[test]
    fn a_packed_request_keeps_its_command_and_version() {
        let released = Command::RenewLoad { table: TableId(1) };
        let request = WriteRequest { id: "r".into(), rows: 0, statement: None };
        // Without `into`, it stays outside the released enum.
        let wrapped = AnyCommand::Wrapped(AnyWrapper::Named { request, command: Box::new(released.clone().into()) });
        let mut added = Added::default();
        for (command, is_released) in [(wrapped, false), (AnyCommand::from(released.clone()), true)] {
            let request = AnyRequest { id: RequestId::new(), now_ms: 5, command };
            let packed = added.pack(request.clone());
            assert_eq!(packed.command == released, is_released);
            assert_eq!((added.unpack(&packed), added.since(&packed)), (request, ClusterVersion::V1));
        }
    }
}

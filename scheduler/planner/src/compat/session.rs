//! Released ways to reach S3 buckets through a session. A scan of files carries its own options.
use ancho_common::{
    error::Result,
    operators::Switches,
    plan::{
        calls::NodeName,
        running::RunningQuery,
        session::{options_header, runtime_with_s3, s3_header},
    },
    spec::source::S3Options,
};
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion_distributed::DistributedExt;

use crate::attempt::Attempt;

/// The session, reaching S3 buckets as a dataset says, here and in every task of its plans.
///
/// # Errors
/// The options do not fit a header.
pub fn with_s3(session: &SessionState, running: &RunningQuery, options: &S3Options) -> Result<SessionState> {
    let runtime = runtime_with_s3(datafusion::catalog::Session::runtime_env(session), options)?;
    let mut session = SessionStateBuilder::new_from_existing(session.clone()).with_runtime_env(runtime).build();
    let config = session.config_mut();
    let mut header = options_header(config.options())?;
    header.extend(s3_header(options)?);
    config.get_extension::<Switches>().unwrap_or_default().write_to(&mut header)?;
    NodeName(NodeName::of(config)).write_to(&mut header);
    running.name_in(&mut header);
    config.set_distributed_passthrough_headers(header)?;
    Ok(session)
}

impl Attempt {
    /// The same attempt, reaching S3 buckets as a dataset says.
    ///
    /// # Errors
    /// The options do not fit a header.
    pub fn reaching(&self, options: &S3Options) -> Result<Self> {
        Ok(Self::new(with_s3(self.session(), &self.running, options)?, self.running.clone()))
    }
}

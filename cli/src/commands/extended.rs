//! The released commands, with the subcommands that their released enums cannot take.
use clap::{ArgMatches, FromArgMatches, Subcommand};

use super::Command;
#[cfg(not(feature = "no-bench"))]
use super::bench::AddedBenchmark;

#[cfg(not(feature = "no-bench"))]
const BENCH: &str = "bench";

#[derive(Debug)]
pub(crate) enum Extended {
    Released(Box<Command>),
    #[cfg(not(feature = "no-bench"))]
    Bench(Box<AddedBenchmark>),
}

impl Extended {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Released(command) => Box::pin(command.run()).await,
            #[cfg(not(feature = "no-bench"))]
            Self::Bench(benchmark) => Box::pin(benchmark.run()).await,
        }
    }
}

impl FromArgMatches for Extended {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        #[cfg(not(feature = "no-bench"))]
        if let Some((BENCH, bench)) = matches.subcommand()
            && bench.subcommand_name().is_some_and(AddedBenchmark::has_subcommand)
        {
            return Ok(Self::Bench(Box::new(AddedBenchmark::from_arg_matches(bench)?)));
        }
        Ok(Self::Released(Box::new(Command::from_arg_matches(matches)?)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Subcommand for Extended {
    #[cfg(not(feature = "no-bench"))]
    fn augment_subcommands(parent: clap::Command) -> clap::Command {
        Command::augment_subcommands(parent).mut_subcommand(BENCH, AddedBenchmark::augment_subcommands)
    }

    #[cfg(feature = "no-bench")]
    fn augment_subcommands(parent: clap::Command) -> clap::Command {
        Command::augment_subcommands(parent)
    }

    fn augment_subcommands_for_update(parent: clap::Command) -> clap::Command {
        Self::augment_subcommands(parent)
    }

    fn has_subcommand(name: &str) -> bool {
        Command::has_subcommand(name)
    }
}

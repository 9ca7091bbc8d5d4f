//! The flags of an executor's background scrub.
use std::time::Duration;

use ancho_executor::ScrubOptions;

use crate::values::bytes;

/// Below this rate, the scrub would keep a partition that has moved away open for minutes.
const LOWEST_RATE: u64 = 64 << 10;

/// How an executor scrubs.
#[derive(Debug, clap::Args)]
pub(super) struct ScrubArgs {
    /// Bytes per second that the background scrub reads to find corrupt files; at least 64KiB
    #[arg(long, value_name = "SIZE", default_value = "8MiB", value_parser = rate, env = "ANCHO_SCRUB_RATE")]
    scrub_rate: u64,
    /// Time from the start of one pass of the scrub to the start of the next, as 12h or 7d
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = interval, env = "ANCHO_SCRUB_INTERVAL")]
    scrub_interval: Duration,
    /// Do not scrub or repair files in the background
    #[arg(long, env = "ANCHO_NO_SCRUB", value_parser = clap::builder::FalseyValueParser::new())]
    no_scrub: bool,
}

impl ScrubArgs {
    pub(super) fn options(&self) -> ScrubOptions {
        ScrubOptions { enabled: !self.no_scrub, bytes_per_second: self.scrub_rate, interval: self.scrub_interval }
    }
}

fn rate(text: &str) -> Result<u64, String> {
    let rate = bytes(text).ok().filter(|rate| *rate >= LOWEST_RATE);
    rate.ok_or_else(|| format!("`{text}` is not a size of at least 64KiB; --no-scrub switches the scrub off"))
}

fn interval(text: &str) -> Result<Duration, String> {
    ancho_core::duration::parse_with(text, &["", "ms", "s", "m", "min", "h", "d"], true)
        .filter(|interval| !interval.is_zero())
        .ok_or_else(|| {
            format!("`{text}` is not a time: write for example 12h or 7d; --no-scrub switches the scrub off")
        })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Flags {
        #[command(flatten)]
        scrub: ScrubArgs,
    }

    fn parse(flags: &str) -> Result<ScrubOptions, String> {
        let parsed = Flags::try_parse_from(std::iter::once("executor").chain(flags.split_whitespace()));
        parsed.map(|flags| flags.scrub.options()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_scrub_is_on_by_default_and_bad_values_are_refused() {
        assert_eq!(parse(""), Ok(ScrubOptions::default()));
        assert!(!parse("--no-scrub").unwrap().enabled);
        let options = parse("--scrub-rate 1GiB --scrub-interval 7d").unwrap();
        assert_eq!((options.bytes_per_second, options.interval.as_secs()), (1 << 30, 7 * 86_400));
        for wrong in ["--scrub-rate 0", "--scrub-rate 1KiB", "--scrub-interval 0", "--scrub-interval soon"] {
            assert!(parse(wrong).is_err_and(|error| error.contains("--no-scrub")), "{wrong}");
        }
    }
}

//! Feeds mutated inputs to a parser and fails on a panic or a large allocation.
use std::{
    cell::RefCell,
    env,
    fs::{self, File},
    os::unix::fs::FileExt,
    panic::{self, AssertUnwindSafe, catch_unwind},
    path::Path,
    sync::Once,
    thread,
};

use ancho_integration::gate;

use super::mutator::Mutator;

/// How much the peaks of resident and of virtual memory may grow in one run. The second also shows allocations that are
/// never touched, and the allocator's arenas of 64 MiB.
const MEMORY_LIMITS_MIB: [(&str, u64); 2] = [("VmHWM:", 64), ("VmPeak:", 256)];
/// Inputs that are tried however slow the machine is.
const MIN_INPUTS: usize = 100;
/// The unit of CPU times in `/proc`.
const TICKS_PER_SECOND: u64 = 100;

thread_local! {
    /// The last panic, on a thread that fuzzes. Decoders catch Arrow's panics, and printing those would bury the output.
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// The peaks of this process's memory at some time.
struct Peaks([u64; 2]);

/// Touches each huge page of this binary. Otherwise a first call into one would count as 2 MiB of growth.
fn map_code() {
    let (binary, memory) = (env::current_exe().unwrap(), File::open("/proc/self/mem").unwrap());
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    for line in maps.lines().filter(|line| line.ends_with(binary.to_str().unwrap())) {
        let mut bounds = line.split(['-', ' ']).map(|address| u64::from_str_radix(address, 16).unwrap());
        for address in (bounds.next().unwrap()..bounds.next().unwrap()).step_by(2 << 20) {
            let _ = memory.read_exact_at(&mut [0], address);
        }
    }
}

impl Peaks {
    fn now() -> Self {
        static MAPPED: Once = Once::new();
        MAPPED.call_once(map_code);
        let status = fs::read_to_string("/proc/self/status").expect("memory is measured through /proc");
        Self(MEMORY_LIMITS_MIB.map(|(name, _)| {
            let kib = status.split_once(name).and_then(|(_, rest)| rest.split_whitespace().next());
            kib.unwrap().parse::<u64>().unwrap() >> 10
        }))
    }

    /// Fails if they have grown by more than the limits since.
    fn check(&self) -> Result<(), String> {
        for (((name, limit), before), now) in MEMORY_LIMITS_MIB.into_iter().zip(self.0).zip(Self::now().0) {
            if now > before + limit {
                return Err(format!("{name} grew from {before} to {now} MiB"));
            }
        }
        Ok(())
    }
}

fn cpu_ticks() -> u64 {
    let stat = fs::read_to_string("/proc/thread-self/stat").unwrap();
    let user_and_system = stat.rsplit_once(')').unwrap().1.split_whitespace().skip(11).take(2);
    user_and_system.map(|ticks| ticks.parse::<u64>().unwrap()).sum()
}

fn variable(name: &str) -> Option<u64> {
    env::var(name).ok().map(|value| value.parse().unwrap_or_else(|_| panic!("{name} must be a whole number")))
}

fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if LAST_PANIC.with_borrow_mut(|last| last.as_mut().map(|last| *last = info.to_string())).is_none() {
                print(info);
            }
        }));
    });
    LAST_PANIC.set(Some(String::new()));
}

/// Runs `work` under the same limits on memory as a fuzzer.
pub fn within_limits<T>(work: impl FnOnce() -> T) -> T {
    record_panics();
    let peaks = Peaks::now();
    let outcome = catch_unwind(AssertUnwindSafe(work));
    let last_panic = LAST_PANIC.take().unwrap_or_default();
    peaks.check().unwrap();
    outcome.unwrap_or_else(|_| panic!("{last_panic}"))
}

/// Fuzzes `accepts`, which is given an input and the position of the seed that it was made from.
///
/// It must accept every seed and reject some input; otherwise the run would prove nothing.
pub fn fuzz_bytes(name: &str, seeds: &[Vec<u8>], accepts: impl Fn(usize, &[u8]) -> bool) {
    for (position, seed) in seeds.iter().enumerate() {
        assert!(accepts(position, seed), "the seed is rejected: {}", seed.escape_ascii());
    }
    record_panics();
    let outcome = run(name, seeds, accepts);
    LAST_PANIC.set(None);
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
}

fn run(name: &str, seeds: &[Vec<u8>], accepts: impl Fn(usize, &[u8]) -> bool) -> Result<(), String> {
    let number = variable("ANCHO_FUZZ_SEED").unwrap_or(0);
    let ticks = variable("ANCHO_FUZZ_SECONDS")
        .map_or(gate::pick(TICKS_PER_SECOND / 2, 5 * TICKS_PER_SECOND), |seconds| seconds * TICKS_PER_SECOND);
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("fuzz-{name}.input"));
    let unwritable = |error: std::io::Error| format!("{}: {error}", path.display());
    let last_input = File::create(&path).map_err(unwritable)?;
    println!("ANCHO_FUZZ_SEED={number}; after an abort or a hang, the input is in {}", path.display());

    let mut mutator = Mutator::new(seeds, number);
    let (peaks, end) = (Peaks::now(), cpu_ticks() + ticks);
    let (mut tried, mut accepted) = (0, 0);
    while tried < MIN_INPUTS || cpu_ticks() < end {
        let (position, input) = mutator.input();
        last_input.write_all_at(&input, 0).and_then(|()| last_input.set_len(input.len() as u64)).map_err(unwritable)?;
        let failed = |what| format!("{what}\ninput {tried}, from seed {position}: b\"{}\"", input.escape_ascii());
        let outcome = catch_unwind(AssertUnwindSafe(|| accepts(position, &input)));
        accepted += usize::from(outcome.map_err(|_| failed(LAST_PANIC.take().unwrap_or_default()))?);
        peaks.check().map_err(failed)?;
        tried += 1;
    }
    println!("{tried} inputs, {accepted} accepted");
    if accepted < tried { Ok(()) } else { Err("no input was rejected".to_owned()) }
}

/// Like [`fuzz_bytes`], for a parser of strings.
pub fn fuzz_text(name: &str, seeds: &[&str], accepts: impl Fn(&str) -> bool) {
    let seeds: Vec<_> = seeds.iter().map(|seed| seed.as_bytes().to_vec()).collect();
    fuzz_bytes(name, &seeds, |_, input| accepts(&String::from_utf8_lossy(input)));
}

/// Runs `work` on a stack as large as the one that a scheduler gives to long statements.
pub fn on_large_stack(work: impl FnOnce() + Send + 'static) {
    thread::Builder::new().stack_size(256 << 20).spawn(work).unwrap().join().unwrap();
}

#[test]
#[should_panic(expected = "is not a char boundary")]
fn a_slice_inside_of_a_character_is_found() {
    fuzz_text("own-slice", &["a"], |text| text.is_empty() || !text[..1].is_empty());
}

#[test]
#[should_panic(expected = "VmPeak: grew")]
fn an_allocation_that_is_never_touched_is_found() {
    fuzz_text("own-allocation", &["1"], |text| {
        let length = text.parse::<usize>().map(|length| length.min(1 << 30));
        length.is_ok_and(|length| std::hint::black_box(Vec::<u8>::with_capacity(length)).is_empty())
    });
}

//! Measures an operation under contended threads. Ignored unit tests include this file by its path, since what they measure
//! is private.

use std::sync::{Barrier, Mutex, OnceLock};
use std::time::{Duration, Instant};

const THREADS: [usize; 4] = [1, 2, 16, 64];
const LENGTH: Duration = Duration::from_millis(300);
/// Operations between two readings of the clock.
const ROUND: usize = 256;

/// Prints the rate of `operation`, and beside it the rate behind a single mutex. Its argument counts up, from another start
/// in each thread.
pub(super) fn compare(name: &str, operation: &(dyn Fn(usize) + Sync)) {
    let mutex = Mutex::new(());
    let locked = |number: usize| {
        let _guard = mutex.lock().unwrap();
        operation(number);
    };
    println!("{name}, operations a second on {} cores", std::thread::available_parallelism().unwrap());
    println!("{:>8} {:>14} {:>14}", "threads", "as it is", "single mutex");
    for threads in THREADS {
        println!("{threads:>8} {:>14.0} {:>14.0}", rate(threads, operation), rate(threads, &locked));
    }
}

fn rate(threads: usize, operation: &(dyn Fn(usize) + Sync)) -> f64 {
    let (barrier, origin) = (Barrier::new(threads), OnceLock::<Instant>::new());
    let work = |thread: usize| {
        barrier.wait();
        let (started, mut done) = (*origin.get_or_init(Instant::now), 0_usize);
        while started.elapsed() < LENGTH {
            let first = thread * 7919 + done;
            (first..first + ROUND).for_each(operation);
            done += ROUND;
        }
        done
    };
    let done: usize = std::thread::scope(|scope| {
        let work = &work;
        let workers: Vec<_> = (0..threads).map(|thread| scope.spawn(move || work(thread))).collect();
        workers.into_iter().map(|worker| worker.join().unwrap()).sum()
    });
    done as f64 / origin.get().unwrap().elapsed().as_secs_f64()
}

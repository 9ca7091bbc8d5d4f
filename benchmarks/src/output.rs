//! Prints figures without a panic if their reader has gone, as `head` does. The run then goes on to its end, so that it stops
//! its clusters and writes its files.

/// As [`print!`], but a failed write is ignored.
#[macro_export]
macro_rules! out {
    ($($text:tt)*) => {{
        let _ = ::std::io::Write::write_fmt(&mut ::std::io::stdout(), format_args!($($text)*));
    }};
}

/// As [`println!`], but a failed write is ignored.
#[macro_export]
macro_rules! outln {
    () => {
        $crate::out!("\n")
    };
    ($($text:tt)*) => {
        $crate::out!("{}\n", format_args!($($text)*))
    };
}

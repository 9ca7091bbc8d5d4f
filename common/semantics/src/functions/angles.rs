//! Trigonometric functions in degrees, which are exact where the result is a whole number or a half.
use std::sync::Arc;

use ancho_core::error::Error;
use arrow::{
    array::{ArrayRef, Float64Array},
    datatypes::DataType::Float64,
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    row::map_rows,
    scalar::{Scalar, Takes::Double},
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("sind", &[Double], Float64, |a, n| each(a, n, f64::MAX, |x| sine_and_cosine(x).0)),
        Scalar::new("cosd", &[Double], Float64, |a, n| each(a, n, f64::MAX, |x| sine_and_cosine(x).1)),
        Scalar::new("tand", &[Double], Float64, |a, n| each(a, n, f64::MAX, |x| tangent(x, |s, c| s / c))),
        Scalar::new("cotd", &[Double], Float64, |a, n| each(a, n, f64::MAX, |x| tangent(x, |s, c| c / s))),
        Scalar::new("asind", &[Double], Float64, |a, n| each(a, n, 1.0, |x| arcsine(x.abs()).copysign(x))),
        Scalar::new("acosd", &[Double], Float64, |a, n| each(a, n, 1.0, arccosine)),
        Scalar::new("atand", &[Double], Float64, |a, n| each(a, n, f64::INFINITY, |x| degrees(x.atan()))),
        Scalar::new("atan2d", &[Double, Double], Float64, |a, n| {
            map_rows::<Float64Array, f64>(a, n, |row| Ok(Some(degrees(row.double(0).atan2(row.double(1))))))
        }),
    ];
    all.map(Scalar::function).into()
}

fn each(arguments: &[ArrayRef], rows: usize, limit: f64, compute: fn(f64) -> f64) -> Result<ArrayRef> {
    map_rows::<Float64Array, f64>(arguments, rows, |row| match row.double(0) {
        x if x.is_nan() => Ok(Some(x)),
        x if x.abs() > limit => Err(Error::out_of_range(format!("the argument {x} is out of range")).into()),
        x => Ok(Some(compute(x))),
    })
}

/// Of 0 to 90 degrees. Dividing by the computed value at 30 degrees makes that one exact.
fn sine(angle: f64) -> f64 {
    let versine = |angle: f64| 1.0 - angle.to_radians().cos();
    if angle <= 30.0 {
        angle.to_radians().sin() / 30_f64.to_radians().sin() / 2.0
    } else {
        1.0 - versine(90.0 - angle) / versine(60.0) / 2.0
    }
}

fn sine_and_cosine(angle: f64) -> (f64, f64) {
    let turn = angle % 360.0;
    let half = turn.abs().min(360.0 - turn.abs());
    let quarter = half.min(180.0 - half);
    let signed = |size: f64, is_negative: bool| if is_negative { -size } else { size };
    (signed(sine(quarter), (turn < 0.0) != (turn.abs() > 180.0)), signed(sine(90.0 - quarter), half > 90.0))
}

/// Adding 0 takes the sign off a zero.
fn tangent(angle: f64, ratio: fn(f64, f64) -> f64) -> f64 {
    let (sine, cosine) = sine_and_cosine(angle);
    ratio(sine, cosine) + 0.0
}

/// Of 0 to 1.
fn arcsine(x: f64) -> f64 {
    if x <= 0.5 { x.asin() / 0.5_f64.asin() * 30.0 } else { 90.0 - arccosine(x) }
}

fn arccosine(x: f64) -> f64 {
    if x > 0.5 { x.acos() / 0.5_f64.acos() * 60.0 } else { 90.0 - arcsine(x.abs()).copysign(x) }
}

fn degrees(radians: f64) -> f64 {
    radians / std::f64::consts::FRAC_PI_4 * 45.0
}

//! Variance, covariance, correlation and regression over a moving window frame.
//!
//! DataFusion's have the fault that [`sliding`](super::sliding) describes, and the same remedy applies.
use std::{ops::Add, sync::Arc};

use arrow::{
    array::{ArrayRef, AsArray},
    datatypes::{DataType, Float64Type},
};
use datafusion::{
    common::{Result, ScalarValue, exec_err},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, Signature, TypeSignature, Volatility, WindowFunctionDefinition,
        expr::WindowFunction, function::AccumulatorArgs,
    },
};

use super::sliding::Frame;

const PREFIX: &str = "ancho_sliding_";

/// Computes a statistic from the moments of at least one row.
pub(crate) type Formula = fn(&Moments) -> Option<f64>;

/// The built-in functions that are replaced.
const STATISTICS: [(&str, Formula); 15] = [
    ("var", |m| m.of_sample(m.xx)),
    ("var_pop", |m| Some(m.xx / m.count)),
    ("stddev", |m| m.of_sample(m.xx).map(f64::sqrt)),
    ("stddev_pop", |m| Some((m.xx / m.count).sqrt())),
    ("covar_samp", |m| m.of_sample(m.xy)),
    ("covar_pop", |m| Some(m.xy / m.count)),
    ("corr", |m| (m.xx != 0.0 && m.yy != 0.0).then(|| m.xy / (m.xx.sqrt() * m.yy.sqrt()))),
    ("regr_avgx", |m| Some(m.x)),
    ("regr_avgy", |m| Some(m.y)),
    ("regr_sxx", |m| Some(m.xx)),
    ("regr_syy", |m| Some(m.yy)),
    ("regr_sxy", |m| Some(m.xy)),
    ("regr_slope", Moments::slope),
    ("regr_intercept", |m| m.slope().map(|slope| m.y - slope * m.x)),
    ("regr_r2", |m| m.slope().map(|slope| if m.yy == 0.0 { 1.0 } else { slope * m.xy / m.yy })),
];

/// The formula of a built-in function or of its replacement.
pub(crate) fn formula(function: &str) -> Option<Formula> {
    let function = function.strip_prefix(PREFIX).unwrap_or(function);
    STATISTICS.iter().find(|(name, _)| *name == function).map(|(_, formula)| *formula)
}

/// All replacements.
pub(super) fn functions() -> impl Iterator<Item = Arc<AggregateUDF>> {
    (0..STATISTICS.len()).map(function)
}

fn function(index: usize) -> Arc<AggregateUDF> {
    let forms = [1, 2].map(|args| TypeSignature::Exact(vec![DataType::Float64; args]));
    let signature = Signature::one_of(forms.into(), Volatility::Immutable);
    Arc::new(AggregateUDF::from(Statistic { name: format!("{PREFIX}{}", STATISTICS[index].0), index, signature }))
}

/// Replaces the function of a call, if it is one of these and rows leave its frame. Returns whether it did.
pub(super) fn replace(call: &mut WindowFunction) -> bool {
    let slides = !call.params.distinct && !call.params.window_frame.is_ever_expanding();
    let index = STATISTICS.iter().position(|(name, _)| slides && *name == call.fun.name());
    index.map(|index| call.fun = WindowFunctionDefinition::AggregateUDF(function(index))).is_some()
}

/// Of some pairs `(y, x)`: their number, their means, and the sums of products of their deviations from the means.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Moments {
    pub(crate) count: f64,
    x: f64,
    y: f64,
    xx: f64,
    yy: f64,
    xy: f64,
}

impl Moments {
    #[inline]
    pub(crate) fn of(y: f64, x: f64) -> Self {
        let deviation = |value: f64| if value.is_finite() { 0.0 } else { f64::NAN };
        Self { count: 1.0, x, y, xx: deviation(x), yy: deviation(y), xy: deviation(x) * deviation(y) }
    }

    /// Adds one pair.
    #[inline(always)]
    pub(crate) fn push(&mut self, y: f64, x: f64) {
        let (dx, dy) = (x - self.x, y - self.y);
        if !(dx + dy).is_finite() {
            *self = *self + Self::of(y, x);
            return;
        }
        self.count += 1.0;
        self.x += dx / self.count;
        self.y += dy / self.count;
        self.xx += dx * (x - self.x);
        self.yy += dy * (y - self.y);
        self.xy += dx * (y - self.y);
    }

    /// A variance needs only the first three.
    #[inline]
    pub(crate) fn parts(&self) -> [f64; 6] {
        [self.count, self.x, self.xx, self.y, self.yy, self.xy]
    }

    pub(crate) fn from_parts([count, x, xx, y, yy, xy]: [f64; 6]) -> Self {
        Self { count, x, y, xx, yy, xy }
    }

    pub(crate) fn statistic(&self, formula: Formula) -> Option<f64> {
        if self.count == 0.0 { None } else { formula(self) }
    }

    fn of_sample(&self, products: f64) -> Option<f64> {
        (self.count > 1.0).then(|| products / (self.count - 1.0))
    }

    fn slope(&self) -> Option<f64> {
        (self.xx != 0.0).then(|| self.xy / self.xx)
    }
}

impl Add for Moments {
    type Output = Self;

    #[inline]
    fn add(self, other: Self) -> Self {
        if self.count == 0.0 || other.count == 0.0 {
            return if self.count == 0.0 { other } else { self };
        }
        let count = self.count + other.count;
        let (dx, dy) = (other.x - self.x, other.y - self.y);
        let (share, weight) = (other.count / count, self.count * other.count / count);
        // Stepping from one mean towards the other keeps that of equal values exact, but not an infinite one.
        let mean = |a: f64, b: f64| if a.is_finite() { a + (b - a) * share } else { a + b };
        Self {
            count,
            x: mean(self.x, other.x),
            y: mean(self.y, other.y),
            xx: self.xx + other.xx + dx * dx * weight,
            yy: self.yy + other.yy + dy * dy * weight,
            xy: self.xy + other.xy + dx * dy * weight,
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Statistic {
    name: String,
    /// In [`STATISTICS`].
    index: usize,
    signature: Signature,
}

impl AggregateUDFImpl for Statistic {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Float64)
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(SlidingMoments { formula: STATISTICS[self.index].1, frame: Frame::default() }))
    }
}

#[derive(Debug)]
struct SlidingMoments {
    formula: Formula,
    frame: Frame<Moments>,
}

/// The rows without a NULL. A single argument is both `y` and `x`.
fn pairs(args: &[ArrayRef]) -> impl Iterator<Item = (f64, f64)> {
    let (y, x) = (args[0].as_primitive::<Float64Type>(), args[args.len() - 1].as_primitive::<Float64Type>());
    y.iter().zip(x).filter_map(|(y, x)| y.zip(x))
}

impl Accumulator for SlidingMoments {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        pairs(values).for_each(|(y, x)| self.frame.push(Moments::of(y, x)));
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        pairs(values).for_each(|_| self.frame.pop());
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.frame.total().statistic(self.formula)))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        exec_err!("this function is supported over a window frame only")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        exec_err!("this function is supported over a window frame only")
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.frame.allocated_bytes()
    }
}

//! Places on earth: sorted sets whose scores say where their members are.
//!
//! A score has 52 bits, those of latitude and longitude in turn, the highest first. So what is near
//! has often a score near by, and an area is a few ranges of scores. Sines are computed by the same
//! code everywhere, because what is stored depends on them.

mod polygon;

use std::f64::consts::PI;
use std::ops::RangeInclusive;

use warlock_data::base::number::{LongDouble, parse_double};
use warlock_data::base::version::{Feature, Version};
use warlock_data::value::sorted::{SortedSet, collected};
use warlock_keyspace::keyspace::scope::Scope;

use self::polygon::Polygon;
use super::args::Args;
use super::sorted::{Rules, put_all};
use super::sorted_ranges::STORED;
use super::step::Step;
use super::{CommandError, NOT_FLOAT, Outcome, SYNTAX, refuse};
use crate::commands::spec::{CommandSpec, Extra, Growth, Resp2, StoreOption, read, rows, write};

const CIRCLE_COST: &str = "O(N+log(M)) for N places around the circle";
const AREA_COST: &str = "O(N+log(M)) for N places around the area";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("geoadd", -5, geoadd, "denyoom", "geo")
        .notifies("zadd")
        .light()
        .key("RW update")
        .docs("3.2.0", "O(log(N)) for each member", "Add places, or move them")
        .usage("key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]"),
    read("geodist", -4, geodist, "", "geo")
        .key("RO access")
        .docs("3.2.0", "O(1)", "Get the distance of two places")
        .usage("key member1 member2 [M | KM | FT | MI]"),
    read("geohash", -2, geohash, "", "geo")
        .key("RO access")
        .docs("3.2.0", "O(1) for each member", "Get places as geohashes")
        .usage("key [member [member ...]]"),
    read("geopos", -2, geopos, "", "geo")
        .in_resp2(Resp2::NullArrays)
        .key("RO access")
        .docs("3.2.0", "O(1) for each member", "Get longitude and latitude of places")
        .usage("key [member [member ...]]"),
    read("geosearch", -7, geosearch, "", "geo")
        .key("RO access")
        .docs("6.2.0", AREA_COST, "Find places in an area")
        .usage(
            "key <<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius <M | KM | \
             FT | MI> | BYBOX width height <M | KM | FT | MI>> | BYPOLYGON num-vertices <longitude \
             latitude [longitude latitude ...]> longitude latitude> [ASC | DESC] [COUNT count \
             [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
        ),
    write("geosearchstore", -8, geosearchstore, "denyoom", "geo")
        .grows(Growth::Unbounded)
        .key("OW update")
        .key_at(2, "RO access")
        .docs("6.2.0", AREA_COST, "Find places in an area, and store them")
        .usage(
            "destination source <<FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS \
             radius <M | KM | FT | MI> | BYBOX width height <M | KM | FT | MI>> | BYPOLYGON \
             num-vertices <longitude latitude [longitude latitude ...]> longitude latitude> [ASC \
             | DESC] [COUNT count [ANY]] [STOREDIST]",
        ),
    write("georadius", -6, |step| search_circle(step, false, true), "denyoom movablekeys", "geo")
        .grows(Growth::Unbounded)
        .stores(StoreOption::Radius(6))
        .requires(Extra::Radius(6))
        .notifies("georadiusstore")
        .key("RO access")
        .docs("3.2.0", CIRCLE_COST, "Find places in a circle, and perhaps store them")
        .usage(
            "key longitude latitude radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] \
             [COUNT count [ANY]] [ASC | DESC] [STORE key] [STOREDIST key]",
        ),
    read("georadius_ro", -6, |step| search_circle(step, false, false), "", "geo")
        .key("RO access")
        .docs("3.2.10", CIRCLE_COST, "Find places in a circle")
        .usage(
            "key longitude latitude radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] \
             [COUNT count [ANY]] [ASC | DESC]",
        ),
    write("georadiusbymember", -5, georadiusbymember, "denyoom movablekeys", "geo")
        .grows(Growth::Unbounded)
        .stores(StoreOption::Radius(5))
        .requires(Extra::Radius(5))
        .notifies("georadiusstore")
        .key("RO access")
        .docs(
            "3.2.0",
            CIRCLE_COST,
            "Find places in a circle around another one, and perhaps store them",
        )
        .usage(
            "key member radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT \
             count [ANY]] [ASC | DESC] [STORE key] [STOREDIST key]",
        ),
    read("georadiusbymember_ro", -5, |step| search_circle(step, true, false), "", "geo")
        .key("RO access")
        .docs("3.2.10", CIRCLE_COST, "Find places in a circle around another one")
        .usage(
            "key member radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT \
             count [ANY]] [ASC | DESC]",
        ),
];

/// Bits of each coordinate.
const BITS: u32 = 26;
const LONGITUDES: RangeInclusive<f64> = -180.0..=180.0;
/// Those of the usual maps.
const LATITUDES: RangeInclusive<f64> = -85.051_128_78..=85.051_128_78;
/// In metres.
const EARTH_RADIUS: f64 = 6_372_797.560_856;

/// A point, in degrees.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Place {
    longitude: f64,
    latitude: f64,
}

impl Place {
    fn parse(args: &mut Args<'_>) -> Outcome<Self> {
        let mut number = || parse_double(args.next()?).ok_or(NOT_FLOAT);
        let (longitude, latitude) = (number()?, number()?);
        if LONGITUDES.contains(&longitude) && LATITUDES.contains(&latitude) {
            return Ok(Self { longitude, latitude });
        }
        refuse(format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"))
    }

    fn bits(self, latitudes: &RangeInclusive<f64>) -> u64 {
        interleave(cell(self.latitude, latitudes, BITS), cell(self.longitude, &LONGITUDES, BITS))
    }

    #[expect(clippy::cast_precision_loss, reason = "52 bits")]
    fn score(self) -> f64 {
        self.bits(&LATITUDES) as f64
    }

    /// The middle of the cell that a score means.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "52 bits, or no place"
    )]
    fn of(score: f64) -> Self {
        let bits = score as u64;
        Self {
            longitude: middle(separate(bits >> 1), &LONGITUDES),
            latitude: middle(separate(bits), &LATITUDES),
        }
    }

    /// In metres, along the surface.
    fn distance(self, other: Self) -> f64 {
        let half = libm::sin((radians(other.longitude) - radians(self.longitude)) / 2.0);
        if half == 0.0 {
            return self.distance_of_latitudes(other);
        }
        let (one, two) = (radians(self.latitude), radians(other.latitude));
        let upright = libm::sin((two - one) / 2.0);
        let part = upright * upright + libm::cos(one) * libm::cos(two) * half * half;
        2.0 * EARTH_RADIUS * libm::asin(part.sqrt())
    }

    fn distance_of_latitudes(self, other: Self) -> f64 {
        EARTH_RADIUS * (radians(other.latitude) - radians(self.latitude)).abs()
    }
}

fn radians(degrees: f64) -> f64 {
    degrees * (PI / 180.0)
}

/// Which of 2^`bits` parts of a range a number is in.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a part of the range")]
fn cell(number: f64, range: &RangeInclusive<f64>, bits: u32) -> u32 {
    let part = (number - range.start()) / (range.end() - range.start());
    (part * f64::from(1_u32 << bits)) as u32
}

fn middle(cell: u32, range: &RangeInclusive<f64>) -> f64 {
    let width = range.end() - range.start();
    let edge = |cell: f64| range.start() + cell / f64::from(1_u32 << BITS) * width;
    let middle = (edge(f64::from(cell)) + edge(f64::from(cell) + 1.0)) / 2.0;
    middle.clamp(*range.start(), *range.end())
}

/// The bits of two numbers in turn, those of `even` the lower ones.
fn interleave(even: u32, odd: u32) -> u64 {
    let spread = |number: u32| {
        (0..5).rev().fold(u64::from(number), |bits, step| (bits | bits << (1 << step)) & RUNS[step])
    };
    spread(even) | spread(odd) << 1
}

/// Every second bit.
fn separate(bits: u64) -> u32 {
    let join = |bits: u64, step: usize| (bits | bits >> (1 << step)) & RUNS[step + 1];
    u32::try_from((0..5).fold(bits & RUNS[0], join)).expect("the lower half")
}

/// Every second run of 1, 2, 4, 8, 16 and 32 bits.
const RUNS: [u64; 6] = [
    0x5555_5555_5555_5555,
    0x3333_3333_3333_3333,
    0x0f0f_0f0f_0f0f_0f0f,
    0x00ff_00ff_00ff_00ff,
    0x0000_ffff_0000_ffff,
    0x0000_0000_ffff_ffff,
];

/// Metres in a unit.
fn parse_unit(args: &mut Args<'_>) -> Outcome<f64> {
    let unit = args.choice(&[("M", 1.0), ("KM", 1000.0), ("FT", 0.3048), ("MI", 1609.34)]);
    Ok(unit.ok_or("ERR unsupported unit provided. please use M, KM, FT, MI")?)
}

fn geoadd(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (mut args, mut rules) = (step.args(2), Rules::default());
    loop {
        match () {
            () if args.takes("NX") => rules.absent = true,
            () if args.takes("XX") => rules.present = true,
            () if args.takes("CH") => rules.counts_changes = true,
            () => break,
        }
    }
    if args.is_empty() || !args.len().is_multiple_of(3) || (rules.absent && rules.present) {
        return Err(SYNTAX);
    }
    let mut members = Vec::new();
    while !args.is_empty() {
        members.push((Place::parse(&mut args)?.score(), args.next()?));
    }
    put_all(step, &members, &rules)
}

/// The place of each member that the request names.
fn places(step: &mut Step<'_, '_, '_>) -> Outcome<Vec<Option<Place>>> {
    let (key, members) = (step.key(1), step.args(2).rest());
    let set = step.scope.view::<SortedSet<'_>>(key)?;
    Ok(members.map(|member| set.as_ref()?.score(member).map(Place::of)).collect())
}

fn geopos(step: &mut Step<'_, '_, '_>) -> Outcome {
    let places = places(step)?;
    step.reply.array(places.len());
    for place in places {
        match place {
            Some(place) => reply_place(step, place),
            None => step.reply.null_array(),
        }
    }
    Ok(())
}

fn reply_place(step: &mut Step<'_, '_, '_>, place: Place) {
    step.reply.array(2);
    for degrees in [place.longitude, place.latitude] {
        step.reply.long_double(&LongDouble::from(degrees).to_decimal());
    }
}

fn geodist(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(4);
    let unit = if args.is_empty() { 1.0 } else { parse_unit(&mut args)? };
    args.end()?;
    let (key, members) = (step.key(1), [step.arg(2), step.arg(3)]);
    let set = step.scope.view::<SortedSet<'_>>(key)?;
    let place = |member| set.as_ref()?.score(member).map(Place::of);
    match (place(members[0]), place(members[1])) {
        (Some(one), Some(two)) => reply_distance(step, one.distance(two) / unit),
        _ => step.reply.null(),
    }
    Ok(())
}

fn reply_distance(step: &mut Step<'_, '_, '_>, distance: f64) {
    step.reply.bulk(format!("{distance:.4}").as_bytes());
}

/// The usual geohashes: five bits a letter, from latitudes of 90 degrees.
fn geohash(step: &mut Step<'_, '_, '_>) -> Outcome {
    const LETTERS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
    let places = places(step)?;
    step.reply.array(places.len());
    for place in places {
        let Some(place) = place else {
            step.reply.null();
            continue;
        };
        let bits = place.bits(&(-90.0..=90.0));
        // For the last letter too few bits are left.
        let letters = (1..=10).map(|index| bits >> (2 * BITS - 5 * index) & 31).chain([0]);
        let letters = letters.map(|index| LETTERS[usize::try_from(index).expect("5 bits")]);
        step.reply.bulk(&letters.collect::<Vec<u8>>());
    }
    Ok(())
}

/// An area, in metres around its middle.
#[derive(Clone, Debug)]
enum Shape {
    Circle(f64),
    /// Width and height.
    Box(f64, f64),
    Polygon(Polygon),
}

impl Shape {
    /// The distance of a place from the middle, if it is within.
    fn distance(&self, middle: Place, place: Place) -> Option<f64> {
        let is_within = match *self {
            Self::Polygon(ref polygon) => polygon.contains(place),
            Self::Circle(radius) => return Some(middle.distance(place)).filter(|it| *it <= radius),
            Self::Box(width, height) => {
                let beside = Place { latitude: place.latitude, ..middle };
                place.distance_of_latitudes(middle) <= height / 2.0
                    && place.distance(beside) <= width / 2.0
            }
        };
        is_within.then(|| middle.distance(place))
    }

    /// What it costs to tell whether a place is within.
    const fn cost(&self) -> u64 {
        match self {
            Self::Circle(_) | Self::Box(..) => MEASURED,
            Self::Polygon(polygon) => MEASURED + polygon.cost(),
        }
    }

    /// Degrees between which it lies: south, north, west and east.
    fn bounds(&self, middle: Place) -> [f64; 4] {
        let (width, height) = match *self {
            Self::Polygon(ref polygon) => return polygon.bounds(),
            Self::Circle(radius) => (radius, radius),
            Self::Box(width, height) => (width / 2.0, height / 2.0),
        };
        let degrees = |metres: f64| metres / EARTH_RADIUS * (180.0 / PI);
        let (south, north) = (middle.latitude - degrees(height), middle.latitude + degrees(height));
        // Degrees of longitude are shortest where the area is nearest to a pole.
        let narrow = libm::cos(radians(south.abs().max(north.abs()).min(90.0)));
        let east = if narrow > 0.01 { degrees(width) / narrow * 1.01 } else { 360.0 };
        let (west, east) = (middle.longitude - east, middle.longitude + east);
        // What reaches over the date line is looked for all around.
        let is_split = !LONGITUDES.contains(&west) || !LONGITUDES.contains(&east);
        if is_split { [south, north, -180.0, 180.0] } else { [south, north, west, east] }
    }

    /// Ranges of scores that have every place within, and some around.
    fn ranges(&self, middle: Place) -> Vec<(u64, u64)> {
        let [south, north, west, east] = self.bounds(middle);
        let extent = ((north - south) / 170.0).max((east - west) / 360.0).max(f64::EPSILON);
        let bits = (0..BITS).take_while(|bits| f64::from(1_u32 << bits) * extent < 4.0).count();
        let bits = u32::try_from(bits).expect("at most 26").saturating_sub(1);
        let cells = |from: f64, to: f64, range: &RangeInclusive<f64>| {
            let last = (1_u32 << bits) - 1;
            let at = |number: f64| {
                cell(number.clamp(*range.start(), *range.end()), range, bits).min(last)
            };
            at(from)..=at(to)
        };
        let rows = cells(south, north, &LATITUDES);
        let all = rows.flat_map(|row| {
            cells(west, east, &LONGITUDES).map(move |column| interleave(row, column))
        });
        let mut all: Vec<u64> = all.collect();
        all.sort_unstable();
        let shift = 2 * (BITS - bits);
        let is_at_edge = east >= *LONGITUDES.end() || north >= *LATITUDES.end();
        // What is on the edge itself has a bit more.
        let edge = is_at_edge.then_some((1 << (2 * BITS), 1 << (2 * BITS + 2)));
        all.into_iter().map(|cell| (cell << shift, (cell + 1) << shift)).chain(edge).collect()
    }
}

/// What is looked for, and how it is shown.
#[derive(Clone, Debug, Default)]
struct Search<'a> {
    /// None if it is a member, and there is no set.
    middle: Option<Place>,
    shape: Option<Shape>,
    /// Metres in the unit of the shape.
    unit: f64,
    is_ascending: Option<bool>,
    count: Option<usize>,
    is_any: bool,
    with_place: bool,
    with_distance: bool,
    with_score: bool,
    target: Option<&'a [u8]>,
    stores_distance: bool,
}

/// A member that was found.
#[derive(Debug)]
struct Found {
    member: Vec<u8>,
    score: f64,
    distance: f64,
}

impl<'a> Search<'a> {
    /// The options that all commands have; returns whether there was one.
    fn option(&mut self, args: &mut Args<'a>) -> Outcome<bool> {
        match () {
            () if args.takes("WITHDIST") => self.with_distance = true,
            () if args.takes("WITHHASH") => self.with_score = true,
            () if args.takes("WITHCOORD") => self.with_place = true,
            () if args.takes("ANY") => self.is_any = true,
            () if args.takes("ASC") => self.is_ascending = Some(true),
            () if args.takes("DESC") => self.is_ascending = Some(false),
            () if args.takes_option("COUNT") => {
                let count = usize::try_from(args.next_integer()?).ok().filter(|count| *count > 0);
                self.count = Some(count.ok_or("ERR COUNT must be > 0")?);
            }
            () => return Ok(false),
        }
        Ok(true)
    }

    /// Takes the radius, and its unit.
    fn circle(&mut self, args: &mut Args<'_>) -> Outcome {
        let radius = parse_double(args.next()?).ok_or("ERR need numeric radius")?;
        if radius < 0.0 {
            return refuse("ERR radius cannot be negative");
        }
        self.unit = parse_unit(args)?;
        self.shape = Some(Shape::Circle(radius * self.unit));
        Ok(())
    }

    /// Takes width and height, and their unit.
    fn rectangle(&mut self, args: &mut Args<'_>) -> Outcome {
        let (width, height) = (args.next()?, args.next()?);
        let width = parse_double(width).ok_or("ERR need numeric width")?;
        let height = parse_double(height).ok_or("ERR need numeric height")?;
        if width < 0.0 || height < 0.0 {
            return refuse("ERR height or width cannot be negative");
        }
        self.unit = parse_unit(args)?;
        self.shape = Some(Shape::Box(width * self.unit, height * self.unit));
        Ok(())
    }

    /// How many facts are replied beside each member.
    fn extras(&self) -> usize {
        [self.with_place, self.with_distance, self.with_score].map(usize::from).iter().sum()
    }

    fn check(&self) -> Outcome {
        if self.target.is_some() && self.extras() > 0 {
            return refuse(
                "ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and \
                 WITHCOORD options",
            );
        }
        if self.is_any && self.count.is_none() {
            return refuse("ERR the ANY argument requires COUNT argument");
        }
        Ok(())
    }

    fn run(&self, set: &SortedSet<'_>, scope: &mut Scope<'_>) -> Outcome<Vec<Found>> {
        let (Some(middle), Some(shape)) = (self.middle, &self.shape) else { return Ok(Vec::new()) };
        let mut found = Vec::new();
        let enough = self.count.filter(|_| self.is_any).unwrap_or(usize::MAX);
        let pays_each = self.is_any && scope.shared.has(Feature::MeteredWork);
        for (from, to) in shape.ranges(middle) {
            #[expect(clippy::cast_precision_loss, reason = "52 bits")]
            let (from, to) = (from as f64, to as f64);
            let first = set.below(from, false);
            let count = set.below(to, false) - first;
            if !pays_each {
                scope.work(count.saturating_mul(shape.cost()))?;
            }
            for (member, score) in set.iter_from(first).zip(0..count).map(|(it, _)| it) {
                if found.len() == enough {
                    break;
                }
                if pays_each {
                    scope.work(shape.cost())?;
                }
                if let Some(distance) = shape.distance(middle, Place::of(score)) {
                    scope.work_on([member].into_iter(), 0)?;
                    found.push(Found { member: member.to_vec(), score, distance });
                }
            }
        }
        // The nearest ones, unless any will do.
        let is_sorted = self.count.is_some() && !self.is_any;
        if let Some(is_ascending) = self.is_ascending.or(is_sorted.then_some(true)) {
            found.sort_by(|one, two| {
                let order = one.distance.total_cmp(&two.distance);
                if is_ascending { order } else { order.reverse() }
            });
        }
        found.truncate(self.count.unwrap_or(usize::MAX));
        Ok(found)
    }
}

/// To tell whether a place is within costs as much as to look at so many members.
const MEASURED: u64 = 2;

fn geosearch(step: &mut Step<'_, '_, '_>) -> Outcome {
    let set = step.scope.copy::<SortedSet<'_>>(step.key(1))?;
    let search = parse_search(step.args(2), set.as_ref(), false, step.version())?;
    answer(step, set.as_ref(), &search)
}

fn geosearchstore(step: &mut Step<'_, '_, '_>) -> Outcome {
    let set = step.scope.copy::<SortedSet<'_>>(step.key(2))?;
    let mut search = parse_search(step.args(3), set.as_ref(), true, step.version())?;
    search.target = Some(step.arg(1));
    if search.extras() > 0 {
        return refuse(
            "ERR GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
        );
    }
    answer(step, set.as_ref(), &search)
}

fn parse_search<'a>(
    mut args: Args<'a>,
    set: Option<&SortedSet<'_>>,
    may_store: bool,
    version: Version,
) -> Outcome<Search<'a>> {
    let mut search = Search { unit: 1.0, ..Search::default() };
    let mut has_middle = false;
    while !args.is_empty() {
        match () {
            () if search.option(&mut args)? => {}
            () if may_store && args.takes("STOREDIST") => search.stores_distance = true,
            () if !has_middle && args.takes_option("FROMMEMBER") => {
                (search.middle, has_middle) = (place_of(set, args.next()?)?, true);
            }
            () if !has_middle && args.len() > 2 && args.takes("FROMLONLAT") => {
                (search.middle, has_middle) = (Some(Place::parse(&mut args)?), true);
            }
            () if search.shape.is_none() && args.len() > 2 && args.takes("BYRADIUS") => {
                search.circle(&mut args)?;
            }
            () if search.shape.is_none() && args.len() > 3 && args.takes("BYBOX") => {
                search.rectangle(&mut args)?;
            }
            () if has_middle || search.shape.is_some() => return Err(SYNTAX),
            () if version.has(Feature::NewerOptions)
                && args.len() > 2
                && args.takes("BYPOLYGON") =>
            {
                let polygon = Polygon::parse(&mut args)?;
                (search.middle, has_middle) = (Some(polygon.middle()), true);
                search.shape = Some(Shape::Polygon(polygon));
            }
            () => return Err(SYNTAX),
        }
    }
    let name = if may_store { "geosearchstore" } else { "geosearch" };
    let needs = |what| format!("ERR exactly one of {what} can be specified for {name}");
    match (has_middle, &search.shape) {
        (false, _) => refuse(needs("FROMMEMBER or FROMLONLAT")),
        (_, None) => refuse(needs("BYRADIUS and BYBOX")),
        _ => search.check().map(|()| search),
    }
}

/// Where a member is; nowhere if there is no set.
fn place_of(set: Option<&SortedSet<'_>>, member: &[u8]) -> Outcome<Option<Place>> {
    let Some(set) = set else { return Ok(None) };
    let refusal = CommandError::refused("ERR could not decode requested zset member");
    set.score(member).map(|score| Some(Place::of(score))).ok_or(refusal)
}

fn georadiusbymember(step: &mut Step<'_, '_, '_>) -> Outcome {
    search_circle(step, true, true)
}

/// The older commands: the middle and the radius stand in front of the options.
fn search_circle(step: &mut Step<'_, '_, '_>, by_member: bool, may_store: bool) -> Outcome {
    let set = step.scope.copy::<SortedSet<'_>>(step.key(1))?;
    let (mut args, mut search) = (step.args(2), Search::default());
    match by_member {
        // Without a set, the member and the radius are not checked.
        true if set.is_none() => args = step.args(5),
        true => search.middle = place_of(set.as_ref(), args.next()?)?,
        false => search.middle = Some(Place::parse(&mut args)?),
    }
    if !by_member || set.is_some() {
        search.circle(&mut args)?;
    }
    while !args.is_empty() {
        match () {
            () if search.option(&mut args)? => {}
            () if may_store && args.takes_option("STORE") => {
                (search.target, search.stores_distance) = (Some(args.next()?), false);
            }
            () if may_store && args.takes_option("STOREDIST") => {
                (search.target, search.stores_distance) = (Some(args.next()?), true);
            }
            () => return Err(SYNTAX),
        }
    }
    search.check()?;
    answer(step, set.as_ref(), &search)
}

/// Replies or stores what is found.
fn answer(
    step: &mut Step<'_, '_, '_>,
    set: Option<&SortedSet<'_>>,
    search: &Search<'_>,
) -> Outcome {
    let hasher = step.scope.hasher;
    let found = set.map_or(Ok(Vec::new()), |set| search.run(set, step.scope))?;
    if let Some(target) = search.target {
        let count = found.len();
        step.scope.work(count as u64 * STORED)?;
        let score = |it: &Found| {
            if search.stores_distance { it.distance / search.unit } else { it.score }
        };
        let members = found.into_iter().map(|it| (score(&it), it.member));
        let members = members.map(|(score, member)| (member, score)).collect();
        step.scope.store(hasher.key(target), collected(members, hasher, step.scope.packing()));
        return step.count(count);
    }
    step.scope.release()?;
    let extras = search.extras();
    step.reply.array(found.len());
    for Found { member, score, distance } in found {
        if extras > 0 {
            step.reply.array(1 + extras);
        }
        step.reply.bulk(&member);
        if search.with_distance {
            reply_distance(step, distance / search.unit);
        }
        if search.with_score {
            #[expect(clippy::cast_possible_truncation, reason = "52 bits, or no place")]
            step.reply.integer(score as i64);
        }
        if search.with_place {
            reply_place(step, Place::of(score));
        }
    }
    Ok(())
}

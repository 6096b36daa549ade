//! The arguments of geo searches.

use ferric_values::pattern::is_option;
use ferric_values::sorted::View;

use super::geohash::Position;
use super::polygon::Polygon;
use super::shape::Shape;
use super::units::{parse_box, parse_circle, parse_position};
use crate::arguments::parse_i64_or_fault;
use crate::context::Args;
use crate::fault::{Fault, SYNTAX};

const NO_MEMBER: Fault = Fault::error("ERR could not decode requested zset member");

/// The search command being parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// GEOSEARCH.
    Search,
    /// GEOSEARCHSTORE.
    SearchStore,
    /// GEORADIUS and its variants.
    Radius {
        /// The centre is a member instead of coordinates.
        by_member: bool,
        /// Without STORE.
        read_only: bool,
    },
}

impl Command {
    /// Index of the argument that names the key to search.
    pub fn source(self) -> usize {
        if self == Command::SearchStore { 2 } else { 1 }
    }

    /// Index of the first option.
    fn options(self) -> usize {
        match self {
            Command::Search => 2,
            Command::SearchStore => 3,
            Command::Radius { by_member: true, .. } => 5,
            Command::Radius { by_member: false, .. } => 6,
        }
    }

    fn is_search(self) -> bool {
        matches!(self, Command::Search | Command::SearchStore)
    }

    fn may_store(self) -> bool {
        matches!(self, Command::Radius { read_only: false, .. })
    }
}

/// The search area.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// The centre.
    pub centre: Position,
    /// The shape around the centre.
    pub shape: Shape,
}

/// The parsed arguments.
#[derive(Debug)]
pub struct Options<'a> {
    /// The search area. Meaningless if the key does not exist.
    pub origin: Origin,
    /// BYPOLYGON, which replaces the shape of `origin`.
    pub polygon: Option<Polygon>,
    /// Metres per unit of the reply's distances.
    pub metres: f64,
    /// WITHDIST.
    pub with_distance: bool,
    /// WITHHASH.
    pub with_hash: bool,
    /// WITHCOORD.
    pub with_position: bool,
    /// Order by distance: true for the farthest first, `None` for unsorted.
    pub descending: Option<bool>,
    /// COUNT.
    pub count: Option<usize>,
    /// ANY.
    pub any: bool,
    /// STOREDIST.
    pub distances: bool,
    target: Option<&'a [u8]>,
    centres: [bool; 2],
    shapes: [bool; 2],
}

impl<'a> Options<'a> {
    /// The destination key, if the arguments name one.
    pub fn target(args: Args<'a>, command: Command) -> Option<&'a [u8]> {
        match command {
            Command::Search | Command::Radius { read_only: true, .. } => None,
            Command::SearchStore => args.get(1).copied(),
            Command::Radius { .. } => {
                let (mut argv, mut target) = (args.get(command.options()..)?, None);
                while let [arg, rest @ ..] = argv {
                    argv = match rest {
                        [key, rest @ ..] if is_store(arg) => {
                            target = Some(*key);
                            rest
                        }
                        [_, rest @ ..] if is_option(arg, "COUNT") => rest,
                        _ => rest,
                    };
                }
                target
            }
        }
    }

    /// Parses the arguments. `view` is the set to search, if it exists.
    ///
    /// # Errors
    /// The arguments are invalid.
    pub fn parse(
        args: Args<'a>,
        command: Command,
        view: Option<View<'_>>,
    ) -> Result<Options<'a>, Fault> {
        let origin = Origin {
            centre: Position { longitude: 0.0, latitude: 0.0 },
            shape: Shape::Circle { radius: 0.0 },
        };
        let mut options = Options {
            origin,
            polygon: None,
            metres: 1.0,
            with_distance: false,
            with_hash: false,
            with_position: false,
            descending: None,
            count: None,
            any: false,
            distances: false,
            target: (command == Command::SearchStore).then(|| args[1]),
            centres: [false; 2],
            shapes: [false; 2],
        };
        if let Command::Radius { by_member, .. } = command {
            options.parse_radius(args, by_member, view)?;
        }
        let mut argv = args.get(command.options()..).unwrap_or_default();
        while let [arg, rest @ ..] = argv {
            argv = options.parse_option(arg, rest, command, view)?;
        }
        options.check(args, command)?;
        if options.count.is_some() && options.descending.is_none() && !options.any {
            options.descending = Some(false);
        }
        Ok(options)
    }

    /// Parses the centre and radius that precede the options of GEORADIUS and its variants.
    fn parse_radius(
        &mut self,
        args: Args<'a>,
        by_member: bool,
        view: Option<View<'_>>,
    ) -> Result<(), Fault> {
        let circle = if by_member {
            // If the key does not exist, the member and radius are not checked.
            let Some(view) = view else { return Ok(()) };
            self.origin.centre = member(view, args[2])?;
            &args[3..5]
        } else {
            self.origin.centre = parse_position(args[2], args[3])?;
            &args[4..6]
        };
        (self.origin.shape, self.metres) = parse_circle(circle[0], circle[1])?;
        Ok(())
    }

    /// Parses one option and returns the remaining arguments.
    fn parse_option(
        &mut self,
        arg: &'a [u8],
        rest: Args<'a>,
        command: Command,
        view: Option<View<'_>>,
    ) -> Result<Args<'a>, Fault> {
        if is_option(arg, "WITHDIST") {
            self.with_distance = true;
        } else if is_option(arg, "WITHHASH") {
            self.with_hash = true;
        } else if is_option(arg, "WITHCOORD") {
            self.with_position = true;
        } else if is_option(arg, "ANY") {
            self.any = true;
        } else if is_option(arg, "ASC") {
            self.descending = Some(false);
        } else if is_option(arg, "DESC") {
            self.descending = Some(true);
        } else if let ([count, rest @ ..], true) = (rest, is_option(arg, "COUNT")) {
            let count = parse_i64_or_fault(count)?;
            let count = usize::try_from(count).ok().filter(|&count| count > 0);
            self.count = Some(count.ok_or(Fault::error("ERR COUNT must be > 0"))?);
            return Ok(rest);
        } else if let ([key, rest @ ..], true) = (rest, command.may_store() && is_store(arg)) {
            self.target = Some(key);
            self.distances = is_option(arg, "STOREDIST");
            return Ok(rest);
        } else if command == Command::SearchStore && is_option(arg, "STOREDIST") {
            self.distances = true;
        } else if command.is_search() {
            return self.parse_origin(arg, rest, view);
        } else {
            return Err(SYNTAX);
        }
        Ok(rest)
    }

    /// Parses a centre or shape of GEOSEARCH and returns the remaining arguments. Each may be
    /// repeated in the same form, but not in the other form.
    fn parse_origin(
        &mut self,
        arg: &'a [u8],
        rest: Args<'a>,
        view: Option<View<'_>>,
    ) -> Result<Args<'a>, Fault> {
        let is_around = self.centres.contains(&true) || self.shapes.contains(&true);
        match *rest {
            [count, ref rest @ ..]
                if rest.len() >= 2 && !is_around && is_option(arg, "BYPOLYGON") =>
            {
                let (polygon, rest) = Polygon::parse(count, rest)?;
                self.origin.centre = polygon.centre();
                self.polygon = Some(polygon);
                Ok(rest)
            }
            _ if self.polygon.is_some() => Err(SYNTAX),
            [name, ref rest @ ..] if !self.centres[1] && is_option(arg, "FROMMEMBER") => {
                if let Some(view) = view {
                    self.origin.centre = member(view, name)?;
                }
                self.centres[0] = true;
                Ok(rest)
            }
            [longitude, latitude, ref rest @ ..]
                if !self.centres[0] && is_option(arg, "FROMLONLAT") =>
            {
                self.origin.centre = parse_position(longitude, latitude)?;
                self.centres[1] = true;
                Ok(rest)
            }
            [radius, unit, ref rest @ ..] if !self.shapes[1] && is_option(arg, "BYRADIUS") => {
                (self.origin.shape, self.metres) = parse_circle(radius, unit)?;
                self.shapes[0] = true;
                Ok(rest)
            }
            [width, height, unit, ref rest @ ..] if !self.shapes[0] && is_option(arg, "BYBOX") => {
                (self.origin.shape, self.metres) = parse_box(width, height, unit)?;
                self.shapes[1] = true;
                Ok(rest)
            }
            _ => Err(SYNTAX),
        }
    }

    /// Checks that the options are compatible.
    fn check(&self, args: Args<'_>, command: Command) -> Result<(), Fault> {
        if self.target.is_some() && (self.with_distance || self.with_hash || self.with_position) {
            let what = match command {
                Command::SearchStore => "GEOSEARCHSTORE",
                _ => "STORE option in GEORADIUS",
            };
            let text = format!(
                "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            );
            return Err(text.into());
        }
        let one = |given: [bool; 2]| given[0] != given[1];
        let needs_shape = command.is_search() && self.polygon.is_none();
        if needs_shape && !one(self.centres) {
            return Err(exactly_one(b"FROMMEMBER or FROMLONLAT", args[0]));
        }
        if needs_shape && !one(self.shapes) {
            return Err(exactly_one(b"BYRADIUS and BYBOX", args[0]));
        }
        if self.any && self.count.is_none() {
            return Err(Fault::error("ERR the ANY argument requires COUNT argument"));
        }
        Ok(())
    }
}

fn is_store(arg: &[u8]) -> bool {
    is_option(arg, "STORE") || is_option(arg, "STOREDIST")
}

fn member(view: View<'_>, name: &[u8]) -> Result<Position, Fault> {
    view.score(name).map(Position::of_score).ok_or(NO_MEMBER)
}

/// The error quotes the command's name as the client wrote it.
fn exactly_one(choices: &[u8], name: &[u8]) -> Fault {
    Fault::Bytes([b"ERR exactly one of ", choices, b" can be specified for ", name].concat())
}

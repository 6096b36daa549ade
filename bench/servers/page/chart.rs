//! Bar charts of ratios and of latencies, as SVG.

use ferric_harness::report::short;

use crate::tables::Table;

const WIDTH: f64 = 760.0;
const LABEL_WIDTH: f64 = 290.0;
const BAR_WIDTH: f64 = 410.0;
const ROW_HEIGHT: f64 = 22.0;
const TOP: f64 = 40.0;
/// Leaves room for two figures after the longest bar.
const LATENCY_BAR_WIDTH: f64 = 370.0;
const BLUE: &str = "#5b9bd5";
const ORANGE: &str = "#e3a14f";

/// A table row: the median ratio, and the lowest and highest.
#[derive(Debug, PartialEq)]
struct Bar {
    label: String,
    median: f64,
    lowest: f64,
    highest: f64,
}

/// One bar for each row of the tables' `ratio` columns; `None` if there is no such row.
pub fn ratios(title: &str, tables: &[Table]) -> Option<String> {
    let groups: Vec<_> = tables.iter().map(|table| (&table.section, bars(table))).collect();
    draw(title, &groups, "fastest peer")
}

/// One bar for each of `rows`, which have the form `LOAD | SERVER | LABEL` and name the same server;
/// `None` if the table lacks one.
pub fn selected(title: &str, table: &Table, rows: &[&str]) -> Option<String> {
    let mut all = bars(table);
    let mut chosen = Vec::new();
    let mut peer = "";
    for row in rows {
        let [load, server, label] = row.split(" | ").collect::<Vec<_>>()[..] else { return None };
        let at = all.iter().position(|bar| bar.label == format!("{load}, server {server}"))?;
        chosen.push(Bar { label: label.into(), ..all.remove(at) });
        peer = server;
    }
    draw(title, &[(&None, chosen)], peer)
}

fn draw(title: &str, groups: &[(&Option<String>, Vec<Bar>)], peer: &str) -> Option<String> {
    let largest =
        groups.iter().flat_map(|(_, bars)| bars).map(|bar| bar.highest).reduce(f64::max)?;
    let x = |ratio: f64| LABEL_WIDTH + ratio / largest.max(1.0) * BAR_WIDTH;

    let mut body = text(10.0, 22.0, r#"font-size="15" font-weight="bold""#, title);
    let mut y = TOP;
    for (section, bars) in groups {
        if let Some(section) = section {
            body += &text(10.0, y + 16.0, r#"font-weight="bold""#, section);
            y += ROW_HEIGHT;
        }
        for bar in bars {
            let colour = if bar.median >= 1.0 { BLUE } else { ORANGE };
            body += &text(LABEL_WIDTH - 8.0, y + 15.0, r#"text-anchor="end""#, &bar.label);
            body += &format!(
                "<rect x=\"{LABEL_WIDTH}\" y=\"{}\" width=\"{:.1}\" height=\"16\" fill=\"{colour}\"/>\n\
                 <path d=\"M{:.1} {}H{:.1}\" stroke=\"#222\"/>\n",
                y + 3.0,
                x(bar.median) - LABEL_WIDTH,
                x(bar.lowest),
                y + 11.0,
                x(bar.highest),
            );
            body += &text(WIDTH - 45.0, y + 15.0, "", &format!("{:.2}", bar.median));
            y += ROW_HEIGHT;
        }
    }
    body +=
        &format!("<path d=\"M{:.1} {TOP}V{y}\" stroke=\"#555\" stroke-dasharray=\"3\"/>\n", x(1.0));
    body += &text(x(1.0), y + 15.0, r#"text-anchor="middle""#, peer);
    Some(document(&body, y + 26.0))
}

/// The latencies of one load in one run, which share a scale.
pub struct Panel {
    heading: String,
    rows: Vec<Latency>,
}

struct Latency {
    command: String,
    server: String,
    p50_ms: f64,
    p99_ms: f64,
}

/// The rows of `load` in a table of `tail --loads`, without the floor; `None` if there are none.
pub fn panel(heading: &str, table: &Table, load: &str) -> Option<Panel> {
    let mut rows = table.rows();
    let header = rows.next()?;
    let latency = |row: Vec<&str>| {
        let cell = |name: &str| row.get(header.iter().position(|cell| *cell == name)?).copied();
        let milliseconds = |name: &str| Some(cell(name)?.parse::<f64>().ok()? / 1e3);
        Some(Latency {
            command: cell("load")?.strip_prefix(load)?.strip_prefix(' ')?.to_owned(),
            server: cell("server").filter(|server| *server != "floor")?.to_owned(),
            p50_ms: milliseconds("p50, µs")?,
            p99_ms: milliseconds("p99, µs")?,
        })
    };
    let rows: Vec<_> = rows.filter_map(latency).collect();
    (!rows.is_empty()).then(|| Panel { heading: heading.to_owned(), rows })
}

/// A dark bar for each p50, on a light one for the p99.
pub fn latencies(title: &str, panels: &[Panel]) -> String {
    let mut body = text(10.0, 22.0, r#"font-size="15" font-weight="bold""#, title);
    let mut y = TOP;
    for panel in panels {
        body += &text(10.0, y + 16.0, r#"font-weight="bold""#, &panel.heading);
        y += ROW_HEIGHT;
        let largest = panel.rows.iter().map(|row| row.p99_ms).fold(f64::MIN_POSITIVE, f64::max);
        let width = |milliseconds: f64| milliseconds / largest * LATENCY_BAR_WIDTH;
        for rows in panel.rows.chunk_by(|a, b| a.command == b.command) {
            body += &text(30.0, y + 15.0, "", &rows[0].command);
            for row in rows {
                let colour = if row.server == "FerricStore" { BLUE } else { ORANGE };
                body += &text(LABEL_WIDTH - 8.0, y + 15.0, r#"text-anchor="end""#, &row.server);
                for (milliseconds, opacity) in [(row.p99_ms, 0.4), (row.p50_ms, 1.0)] {
                    body += &format!(
                        "<rect x=\"{LABEL_WIDTH}\" y=\"{}\" width=\"{:.1}\" height=\"16\" \
                         fill=\"{colour}\" opacity=\"{opacity}\"/>\n",
                        y + 3.0,
                        width(milliseconds),
                    );
                }
                let figures = format!("{} / {}", short(row.p50_ms), short(row.p99_ms));
                body += &text(LABEL_WIDTH + width(row.p99_ms) + 6.0, y + 15.0, "", &figures);
                y += ROW_HEIGHT;
            }
            y += ROW_HEIGHT / 2.0;
        }
    }
    let legend = "p50 (dark) / p99 (light) in ms. Shorter is better. Each part has its own scale.";
    body += &text(10.0, y + 15.0, "", legend);
    document(&body, y + 26.0)
}

fn document(body: &str, height: f64) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
         font-family=\"sans-serif\" font-size=\"12\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>\n{body}</svg>\n"
    )
}

fn bars(table: &Table) -> Vec<Bar> {
    let mut rows = table.rows();
    let header = rows.next().unwrap_or_default();
    let column = |name: &str| header.iter().position(|cell| *cell == name);
    let bar = |row: Vec<&str>| {
        let cell = row.get(column("ratio")?)?;
        let mut numbers = cell.split([' ', '(', '–', ')']).filter_map(|word| word.parse().ok());
        let mut label = (*row.first()?).to_owned();
        for name in ["pipeline", "clients", "server"] {
            if let Some(value) = column(name).and_then(|at| row.get(at)) {
                label += &format!(", {name} {value}");
            }
        }
        Some(Bar {
            label,
            median: numbers.next()?,
            lowest: numbers.next()?,
            highest: numbers.next()?,
        })
    };
    rows.filter_map(bar).collect()
}

fn text(x: f64, y: f64, attributes: &str, content: &str) -> String {
    let content = content.replace('&', "&amp;").replace('<', "&lt;").replace('`', "");
    format!("<text x=\"{x:.1}\" y=\"{y}\" {attributes}>{content}</text>\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::parse;

    #[test]
    fn a_bar_has_the_ratio_of_its_row_and_its_spread() {
        let tables = parse("| c | pipeline | ratio |\n|---|\n| GET | 16 | 1.50 (1.25–2.00) |\n");
        let label = "GET, pipeline 16".to_owned();
        assert_eq!(bars(&tables[0]), [Bar { label, median: 1.5, lowest: 1.25, highest: 2.0 }]);
    }

    #[test]
    fn a_selection_has_only_its_rows_and_needs_them_all() {
        let rows = "| SET | log | 0.90 (0.80–1.00) |\n| SET | Redis | 3.00 (2.00–4.00) |\n";
        let tables = parse(&format!("| load | server | ratio |\n|---|\n{rows}"));
        let svg = selected("Title", &tables[0], &["SET | Redis | Writes"]).unwrap();
        assert!(svg.contains(">Writes<") && svg.contains(">3.00<") && !svg.contains(">0.90<"));
        assert_eq!(selected("Title", &tables[0], &["SET | Redis | a", "GET | Redis | b"]), None);
    }

    #[test]
    fn a_table_without_ratios_has_no_chart() {
        assert_eq!(ratios("Title", &parse("| a |\n|---|\n| 1 |\n")), None);
    }
}

//! Fills in the template. bench/README.md describes its `@` lines.

use crate::tables::{self, Table};
use crate::{Failure, chart, summary};

const END_OF_RESULT: &str = "\n<!-- end -->\n";

/// The name and the arguments of each `@run` line.
pub fn runs(template: &str) -> Result<Vec<(&str, &str)>, Failure> {
    let mut runs: Vec<(&str, &str)> = Vec::new();
    for line in template.lines().filter_map(|line| line.strip_prefix("@run ")) {
        let run = line.split_once(' ').filter(|new| runs.iter().all(|old| old.0 != new.0));
        runs.push(run.ok_or(format!("@run {line}: expected a unique name, and arguments"))?);
    }
    Ok(runs)
}

/// A run's command, origin and tables, marked so that they can be found on the page again.
pub fn marked(name: &str, result: &str) -> String {
    format!("<!-- run {name} -->\n\n{result}{END_OF_RESULT}")
}

/// The first result in `results` that is marked with `name`.
pub fn result<'a>(results: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = results.split_once(&format!("<!-- run {name} -->\n\n"))?;
    Some(rest.split_once(END_OF_RESULT)?.0)
}

#[derive(Default)]
pub struct Page<'a> {
    pub text: String,
    /// The name and the SVG of each chart.
    pub charts: Vec<(&'a str, String)>,
    summary: String,
    anchor: String,
    latest: Vec<Table>,
    bars: Vec<&'a str>,
    panels: Vec<chart::Panel>,
    quantities: &'a str,
    hides_targets: bool,
}

impl<'a> Page<'a> {
    pub fn render(template: &'a str, results: &str) -> Result<Page<'a>, Failure> {
        let mut page = Page::default();
        for line in template.lines() {
            page.add(line, results).map_err(|error| format!("at '{line}': {error}"))?;
        }
        page.text = page.text.replace("@summary\n", &(summary::HEADER.to_owned() + &page.summary));
        Ok(page)
    }

    fn add(&mut self, line: &'a str, results: &str) -> Result<(), Failure> {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        if word == "##" {
            self.anchor = rest.to_lowercase().replace(' ', "-");
            self.anchor.retain(|c| c.is_alphanumeric() || c == '-');
            self.latest.clear();
        }
        match word {
            "@run" => {
                let name = rest.split(' ').next().unwrap_or_default();
                let result = result(results, name).ok_or("no result yet; use --only or --load")?;
                let result =
                    if self.hides_targets { &tables::without_targets(result) } else { result };
                self.latest = tables::parse(result);
                self.text += &marked(name, result);
            }
            "@hide-targets" => self.hides_targets = true,
            "@quantities" => self.quantities = rest,
            "@compare" => {
                let (label, fields) = rest.split_once(" | ").ok_or("expected LABEL | …")?;
                let cells = summary::compare(&self.latest, self.quantities, fields)?;
                self.summary += &format!("| [{label}](#{}) | {cells} |\n", self.anchor);
            }
            "@bar" => self.bars.push(rest),
            "@latencies" => {
                let (load, heading) = rest.split_once(" | ").ok_or("expected LOAD | HEADING")?;
                let panel = self.latest.first().and_then(|it| chart::panel(heading, it, load));
                self.panels.push(panel.ok_or("the last run has no latencies of this load")?);
            }
            "@chart" => {
                let (name, title) = rest.split_once(' ').ok_or("expected a name and a title")?;
                let svg = match self.latest.first() {
                    _ if !self.panels.is_empty() => Some(chart::latencies(title, &self.panels)),
                    Some(table) if !self.bars.is_empty() => {
                        chart::selected(title, table, &self.bars)
                    }
                    _ => chart::ratios(title, &self.latest),
                };
                self.bars.clear();
                self.panels.clear();
                self.charts.push((name, svg.ok_or("no ratios for the chart")?));
                self.text += &format!("![{title}](images/{name}.svg)\n");
            }
            _ if word.starts_with('@') && line != "@summary" => return Err("unknown line".into()),
            _ => self.text += &format!("{line}\n"),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEMPLATE: &str = "@summary\n## A b\n@run a new command\n\
        @quantities memory = ratio\n@compare Wait | Redis | .\n";

    fn old_result() -> String {
        marked("a", "old command\n\n| ratio | Target |\n|---|---|\n| 7 | 2 |\n")
    }

    #[test]
    fn a_kept_table_keeps_its_command() {
        let page = Page::render(TEMPLATE, &old_result()).unwrap().text;
        assert!(page.contains("old command") && !page.contains("new command"));
        assert!(page.contains("| [Wait](#a-b) | Redis | Worse | 7.00 times the memory |"));
        assert_eq!(Page::render(TEMPLATE, &page).unwrap().text, page);
    }

    #[test]
    fn a_latency_chart_has_one_load_from_each_run_without_the_floor() {
        let template = "@run a x\n@latencies web | Local\n@run b y\n@latencies web | Remote\n\
            @chart c Title\n";
        let header = "| load | server | p50, µs | p99, µs |\n|---|\n";
        let local = "| web SET | A | 50 | 120 |\n| web SET | floor | 1 | 2 |\n\
            | jobs SET | B | 3 | 4 |\n";
        let remote = "| web GET | A | 6500 | 19100 |\n";
        let results =
            marked("a", &format!("{header}{local}")) + &marked("b", &format!("{header}{remote}"));
        let page = Page::render(template, &results).unwrap();
        let svg = &page.charts[0].1;
        for expected in [">Local<", ">0.05 / 0.12<", ">Remote<", ">6.50 / 19.1<"] {
            assert!(svg.contains(expected), "{expected}");
        }
        assert!(!svg.contains(">floor<") && !svg.contains(">B<"));
        assert!(Page::render(&template.replace("web", "mail"), &results).is_err());
    }

    #[test]
    fn targets_are_shown_unless_the_template_hides_them() {
        assert!(Page::render(TEMPLATE, &old_result()).unwrap().text.contains("Target"));
        let template = format!("@hide-targets\n{TEMPLATE}");
        let page = Page::render(&template, &old_result()).unwrap().text;
        assert!(!page.contains("Target"));
        assert_eq!(Page::render(&template, &page).unwrap().text, page);
    }
}

//! Tables without borders: columns two spaces apart, aligned, no trailing blanks.

use comfy_table::presets::NOTHING;
use comfy_table::{
    Cell as GridCell, CellAlignment, Color, ColumnConstraint, ContentArrangement, LineStyle, Table as Grid,
    Width,
};
use unicode_width::UnicodeWidthStr;

/// The spaces between two columns.
const GAP: u16 = 2;
/// The library draws a line of this character between two rows, which tells where a row ends.
const ROW_END: char = '\x1e';

/// What the colour of a cell means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Plain,
    Good,
    Busy,
    Bad,
    Faint,
}

impl Tone {
    /// The colour in a table; none for plain text.
    fn color(self) -> Option<Color> {
        match self {
            Tone::Plain => None,
            Tone::Good => Some(Color::Green),
            Tone::Busy => Some(Color::Yellow),
            Tone::Bad => Some(Color::Red),
            Tone::Faint => Some(Color::DarkGrey),
        }
    }

    /// Colours text outside of tables with an escape sequence.
    pub fn paint(self, text: &str) -> String {
        match self {
            Tone::Plain => text.to_owned(),
            Tone::Good => format!("\x1b[32m{text}\x1b[0m"),
            Tone::Busy => format!("\x1b[33m{text}\x1b[0m"),
            Tone::Bad => format!("\x1b[31m{text}\x1b[0m"),
            Tone::Faint => format!("\x1b[90m{text}\x1b[0m"),
        }
    }
}

/// The text of a cell, and its tone. A string converts to a plain cell.
#[derive(Clone, Debug)]
pub struct Cell {
    pub text: String,
    pub tone: Tone,
}

impl Cell {
    pub fn new(text: impl Into<String>, tone: Tone) -> Cell {
        Cell { text: text.into(), tone }
    }

    /// A plain cell, with `-` in the place of a missing text.
    pub fn or_dash(text: Option<String>) -> Cell {
        text.map_or_else(|| Cell::from("-"), Cell::from)
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Cell {
        Cell::new(text, Tone::Plain)
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Cell {
        Cell::new(text, Tone::Plain)
    }
}

/// A column: its heading, and whether it is aligned to the right.
#[derive(Clone, Copy, Debug)]
pub struct Column {
    heading: &'static str,
    right: bool,
}

/// A column of words.
pub const fn left(heading: &'static str) -> Column {
    Column { heading, right: false }
}

/// A column of numbers.
pub const fn right(heading: &'static str) -> Column {
    Column { heading, right: true }
}

/// Rows under headings.
#[derive(Clone, Debug)]
pub struct Table {
    columns: Vec<Column>,
    rows: Vec<Vec<Cell>>,
}

impl Table {
    pub fn new(columns: impl IntoIterator<Item = Column>) -> Self {
        Table { columns: columns.into_iter().collect(), rows: Vec::new() }
    }

    /// Adds a row.
    pub fn row(&mut self, cells: impl IntoIterator<Item = impl Into<Cell>>) {
        self.rows.push(cells.into_iter().map(Into::into).collect());
    }

    /// The table as text that ends with a newline. Empty if the table has no rows.
    pub fn text(&self, coloured: bool) -> String {
        if self.rows.is_empty() {
            return String::new();
        }
        join_lines(self.grid(coloured).lines())
    }

    /// The text of each row, in lines of at most `width` columns. The first text begins with the headings. Cells
    /// break at spaces, and must have no control characters.
    pub fn rows_within(&self, width: u16, coloured: bool) -> Vec<String> {
        let mut grid = self.grid(coloured);
        grid.load_style(NOTHING.row_separator(LineStyle::none().fill(ROW_END)));
        grid.set_content_arrangement(ContentArrangement::Dynamic).set_width(width);
        for (column, least) in grid.column_iter_mut().zip(self.least_widths(width)) {
            let padded = least + column.padding_width();
            column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(padded)));
        }
        let lines: Vec<String> = grid.lines().collect();
        lines.split(|line| line.starts_with(ROW_END)).map(join_lines).collect()
    }

    /// The longest word of each column, as far as all of them fit. No word claims more than a third of the width.
    fn least_widths(&self, width: u16) -> Vec<u16> {
        let longest_word = |(index, column): (usize, &Column)| {
            let texts =
                self.rows.iter().filter_map(|row| Some(&*row.get(index)?.text)).chain([column.heading]);
            texts.flat_map(|text| text.split(' ')).map(str::width).max().unwrap_or(0)
        };
        let words: Vec<usize> = self.columns.iter().enumerate().map(longest_word).collect();
        let up_to = |most: u16| words.iter().map(|word| (*word).min(most.into()) as u16).collect::<Vec<_>>();
        let fit = |widths: &Vec<u16>| widths.iter().map(|width| width + GAP).sum::<u16>() <= width + GAP;
        (1..=width / 3).rev().map(up_to).find(fit).unwrap_or_default()
    }

    fn grid(&self, coloured: bool) -> Grid {
        let mut grid = Grid::new();
        grid.load_style(NOTHING).set_content_arrangement(ContentArrangement::Disabled);
        if coloured {
            grid.enforce_styling();
        } else {
            grid.force_no_tty();
        }
        if self.columns.iter().any(|column| !column.heading.is_empty()) {
            grid.set_header(self.columns.iter().map(|column| GridCell::new(column.heading)));
        }
        for row in &self.rows {
            grid.add_row(row.iter().map(|cell| grid_cell(cell, coloured)));
        }
        for (index, column) in self.columns.iter().enumerate() {
            if let Some(grid_column) = grid.column_mut(index) {
                let last = index + 1 == self.columns.len();
                grid_column.set_padding((0, if last { 0 } else { GAP }));
                if column.right {
                    grid_column.set_cell_alignment(CellAlignment::Right);
                }
            }
        }
        grid
    }
}

fn join_lines(lines: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    lines.into_iter().fold(String::new(), |text, line| text + line.as_ref().trim_end() + "\n")
}

fn grid_cell(Cell { text, tone }: &Cell, coloured: bool) -> GridCell {
    let cell = GridCell::new(text);
    match tone.color().filter(|_| coloured) {
        Some(color) => cell.fg(color),
        None => cell,
    }
}

/// `text` in lines of at most `width` characters, broken between words.
pub fn wrapped(text: &str, width: usize) -> String {
    let mut lines = String::new();
    let mut used = 0;
    for word in text.split_whitespace() {
        let length = word.chars().count();
        if used > 0 && used + 1 + length > width {
            lines.push('\n');
            used = 0;
        } else if used > 0 {
            lines.push(' ');
            used += 1;
        }
        lines.push_str(word);
        used += length;
    }
    lines
}

/// Wraps each line of `text`. A command at the end of a line gets a line of its own, and stays whole.
pub fn wrapped_findings(text: &str, width: usize) -> String {
    const COMMAND_STARTS: [&str; 3] = [": primacy ", ": kafka-", ": for user in "];
    let lines = text.lines().map(|line| {
        match COMMAND_STARTS.into_iter().filter_map(|start| line.rfind(start)).max() {
            Some(colon) => {
                let (prose, command) = line.split_at(colon + 2);
                format!("{}\n{command}", wrapped(prose, width))
            }
            None => wrapped(line, width),
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn columns_are_aligned_and_lines_end_with_text() {
        let mut table = Table::new([left("GROUP"), right("EPOCH"), left("STATE")]);
        table.row(["features", "7", "serving"]);
        table.row(["x", "1042", "west unreachable\nprimacy failover x"]);
        expect![[r"
            GROUP     EPOCH  STATE
            features      7  serving
            x          1042  west unreachable
                             primacy failover x
        "]]
        .assert_eq(&table.text(false));
    }

    #[test]
    fn a_narrow_table_breaks_between_words_and_tells_its_rows_apart() {
        let mut table = Table::new([left("GROUP"), left("STATE")]);
        table.row(["features", "west is unreachable since noon"]);
        table.row(["x", "serving"]);
        assert_eq!(
            table.rows_within(30, false),
            ["GROUP     STATE\nfeatures  west is unreachable\n          since noon\n", "x         serving\n"]
        );
    }

    #[test]
    fn a_table_without_rows_is_empty() {
        assert_eq!(Table::new([left("GROUP")]).text(true), "");
    }

    #[test]
    fn colour_changes_no_width() {
        let mut table = Table::new([left("STATE"), left("MEMBER")]);
        table.row([Cell::new("serving", Tone::Good), "a".into()]);
        let text = table.text(true);
        assert!(text.contains("\x1b["), "{text:?}");
        assert!(!table.text(false).contains('\x1b'));
    }

    #[test]
    fn a_command_stays_whole_on_its_own_line() {
        assert_eq!(
            wrapped_findings("a low quota; run: kafka-configs.sh --user 'a  b'\nanother finding", 12),
            "a low quota;\nrun:\nkafka-configs.sh --user 'a  b'\nanother\nfinding"
        );
    }

    #[test]
    fn a_long_reason_is_wrapped_between_words() {
        assert_eq!(
            wrapped("west unreachable for 12s: failover", 12),
            "west\nunreachable\nfor 12s:\nfailover"
        );
        assert_eq!(wrapped("", 5), "");
    }
}

//! Expands the home directory in paths, as a shell does. No shell reads a settings file, a systemd
//! unit or a container's environment.

use std::path::{Path, PathBuf};

use super::keys::{Kind, keys};
use super::problem::Problem;
use super::value::Values;

/// The spellings of the home directory at the start of a path.
const SPELLINGS: [&str; 3] = ["~", "$HOME", "${HOME}"];

/// What is needed to expand the paths of one node.
pub(crate) struct Home<'a> {
    /// The variable `HOME`.
    pub path: Option<&'a str>,
    /// The directories, besides the home directory, from which the node may have been started.
    pub places: &'a [&'a Path],
}

impl Home<'_> {
    /// Expands every setting that holds a path, and returns those that cannot be used.
    pub(crate) fn expand_all(
        &self,
        values: &mut Values,
        warnings: &mut Vec<String>,
    ) -> Vec<Problem> {
        let mut problems = Vec::new();
        let files = keys().iter().filter(|key| matches!(key.kind, Kind::File));
        for key in ["data_dir", "backend.program"].into_iter().chain(files.map(|key| key.path)) {
            let given = values.text(key);
            let expanded = match key {
                "data_dir" => self.data_dir(given, warnings),
                "backend.program" => Ok(self.command(given)),
                _ => self.expand(given),
            };
            match expanded {
                Ok(text) => values.replace_text(key, text),
                Err(complaint) => problems.push(values.problem(key, complaint)),
            }
        }
        problems
    }

    fn expand(&self, given: &str) -> Result<String, String> {
        let first = given.split('/').next().unwrap_or(given);
        if !SPELLINGS.contains(&first) {
            return match first.starts_with(['~', '$']) {
                true => Err(format!("{first} is not expanded: write the absolute path")),
                false => Ok(given.to_owned()),
            };
        }
        let home = self.path.filter(|home| home.starts_with('/'));
        let home = home.ok_or("the variable HOME names no directory: write the absolute path")?;
        Ok(format!("{}{}", home.trim_end_matches('/'), &given[first.len()..]))
    }

    fn command(&self, given: &str) -> String {
        if !given.contains(['~', '$']) {
            return given.to_owned();
        }
        // An argument that starts like a variable may be a password.
        let expanded = |word| self.expand(word).unwrap_or_else(|_| word.to_owned());
        given.split_whitespace().map(expanded).collect::<Vec<_>>().join(" ")
    }

    /// Release 0.1.0 took such a path literally, as relative to its working directory. A node must
    /// not start empty while its data is there.
    fn data_dir(&self, given: &str, warnings: &mut Vec<String>) -> Result<String, String> {
        if !given.starts_with(['~', '$']) {
            return Ok(given.to_owned());
        }
        let expanded = self.expand(given);
        let places = self.places.iter().copied().chain(self.path.map(Path::new));
        let mut literal = places.map(|place| place.join(given)).filter(|path| holds_data(path));
        let Some(literal) = literal.next() else { return expanded };
        let literal = std::path::absolute(&literal).unwrap_or(literal).display().to_string();
        match expanded.ok().map(PathBuf::from).filter(|path| holds_data(path)) {
            Some(other) => Err(format!(
                "both {literal:?} and {other:?} hold files: write the absolute path of the one \
                 with this node's data"
            )),
            None => {
                warnings.push(format!(
                    "data_dir = {given:?}: the data is in {literal:?}, and the node keeps using \
                     it. Write that path into the setting, or stop the node and move the directory"
                ));
                Ok(literal)
            }
        }
    }
}

fn holds_data(path: &Path) -> bool {
    path.read_dir().is_ok_and(|mut entries| entries.next().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data_dir(home: Option<&Path>, place: &Path, given: &str) -> (Result<String, String>, usize) {
        let mut warnings = Vec::new();
        let home = Home { path: home.and_then(Path::to_str), places: &[place] };
        (home.data_dir(given, &mut warnings), warnings.len())
    }

    fn fill(directory: &Path) {
        std::fs::create_dir_all(directory).unwrap();
        std::fs::write(directory.join("membership"), "").unwrap();
    }

    #[test]
    fn each_spelling_of_the_home_directory_is_expanded() {
        let home = Home { path: Some("/users/me/"), places: &[] };
        for spelling in SPELLINGS {
            assert_eq!(home.expand(spelling).unwrap(), "/users/me");
            assert_eq!(home.expand(&format!("{spelling}/a/~")).unwrap(), "/users/me/a/~");
        }
        assert_eq!(home.expand("./~/a").unwrap(), "./~/a");
        let command = home.command("~/bin/redis-server --loadmodule ~/m.so $key");
        assert_eq!(command, "/users/me/bin/redis-server --loadmodule /users/me/m.so $key");
    }

    #[test]
    fn a_path_that_cannot_be_expanded_is_refused() {
        let home = Home { path: Some("/users/me"), places: &[] };
        assert!(home.expand("~other/a").unwrap_err().starts_with("~other is not expanded"));
        assert!(home.expand("$DATA/a").unwrap_err().starts_with("$DATA is not expanded"));
        for path in [None, Some("")] {
            assert!(Home { path, places: &[] }.expand("~/a").unwrap_err().contains("HOME"));
        }
    }

    #[test]
    fn data_under_the_literal_path_is_not_abandoned() {
        let (home, place) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (home, place) = (home.path(), place.path());
        let shown = |path: PathBuf| Ok(path.display().to_string());
        assert_eq!(data_dir(Some(home), place, "~/w"), (shown(home.join("w")), 0));
        fill(&place.join("~/w"));
        assert_eq!(data_dir(Some(home), place, "~/w"), (shown(place.join("~/w")), 1));
        assert_eq!(data_dir(None, place, "~/w"), (shown(place.join("~/w")), 1));
        fill(&home.join("w"));
        assert!(data_dir(Some(home), place, "~/w").0.unwrap_err().starts_with("both"));
    }
}

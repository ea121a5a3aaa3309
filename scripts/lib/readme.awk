# Prints the steps of README.md for scripts/stages/readme-check, one on each line:
#
#   type COMMAND   a line of an `sh` block, a `$` line of a `console` block, or code in the text
#                  that has an argument or names a script
#   shows TEXT     the whole output of that command, from a `console` block
#   begins TEXT    the start of its output, from a `text` block
#   omit REASON    code that the stage does not run
#
# Code in any other form is an error.

BEGIN {
    omitted["docker compose up"] = "the stage compose runs it"
    omitted["cargo install"] = "it names the build that was measured"
    omitted["```python"] = "the tests of the Python package run it"
}

function refuse(what) {
    print "README.md:" NR ": scripts/lib/readme.awk cannot read " what >"/dev/stderr"
    exit 1
}
function step(code) { print code in omitted ? "omit " code ": " omitted[code] : "type " code }
function end_output() {
    if (check) print check " " output
    check = output = ""
}

fence && $0 == "```" { end_output(); fence = ""; next }
fence == "```sh" { if (/\\$/) refuse("a continued line"); if (NF) step($0); next }
fence == "```console" && /^\$ / { end_output(); step(substr($0, 3)); check = "shows"; next }
fence in omitted { next }
fence { if (!check) refuse("output without a command"); output = output $0 "\\n"; next }

/^```(sh|console)$/ { fence = $0; next }
/^```text$/ { fence = $0; check = "begins"; next }
/^```/ && $0 in omitted { fence = $0; step($0); next }
/``|~~~|<(pre|code)|^(    |\t)/ { refuse("this kind of code block") }
{
    count = split($0, part, "`")
    if (count && count % 2 == 0) refuse("code that continues on the next line")
    for (i = 2; i < count; i += 2) if (part[i] ~ / |^(\.\/|\.ci\/|scripts\/)/) step(part[i])
}

# Prints the package and the target of each test program that has a test with $wanted in its name.
# It reads the Rust sources that it is given, so nothing is built to find out.

FNR == 1 {
    count = split(substr(FILENAME, 1, length(FILENAME) - 3), part, "/")
    if (part[1] == "crates") { package = part[2]; at = 3 }
    else if (part[1] == "benches") { package = "warlock-benches"; at = 2 }
    else if (part[2] == "support") { package = "warlock-support"; at = 3 }
    else { package = part[2] == "tidy" ? "warlock-tidy" : "warlock-tests"; at = 2 }
    if (part[at] == "tests") at++
    target = part[at] == "src" ? "--lib" : "--test=" part[at]
    module[0] = ""
    while (++at <= count) {
        if (part[at] !~ /^(lib|main|mod)$/) module[0] = module[0] part[at] "::"
    }
    depth = is_test = 0
}

/^ *(pub(\(.*\))? )?mod [a-z0-9_]+ \{$/ {
    depth++
    module[depth] = module[depth - 1] $(NF - 1) "::"
    closing[depth] = substr($0, 1, match($0, /[^ ]/) - 1) "}"
}

depth && $0 == closing[depth] { depth-- }

/^ *#\[(tokio::)?test[](]/ { is_test = 1 }

is_test && match($0, /fn [a-z0-9_]+/) {
    is_test = 0
    name = module[depth] substr($0, RSTART + 3, RLENGTH - 3)
    if (index(name, ENVIRON["wanted"]) && !seen[package, target]++) print package, target
}

# Reads the output of `cargo test`, and prints the first lines of each failed test's first panics.
/^---- .* stdout ----$/ { print "FAILED " $2; panics = 2; lines = 0 }
/^HUNG / { print }
/^failures:$/ { panics = 0; lines = 0 }
/^thread .* panicked at / && panics-- > 0 { sub(/^thread .* panicked /, ""); lines = 5 }
/^(stack backtrace:|note: run with |$)/ { lines = 0 }
lines-- > 0 { print "    " substr($0, 1, 300) }

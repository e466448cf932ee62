text() { printf "'%s'" "$(printf %s "$1" | sed "s/[\\\\']/\\\\&/g")"; }
quoted() { printf '\140%s\140' "$(printf %s "$1" | sed 's/`/&&/g')"; }

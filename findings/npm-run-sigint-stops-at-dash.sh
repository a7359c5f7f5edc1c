#!/usr/bin/env bash
# npm 10.8.2 with dash as the script's shell, as on Debian and Ubuntu: `npm run` forwards SIGINT, but the script's program never gets it.
# npm signals only the shell. dash has not replaced itself with the program, and postpones SIGINT until that has ended.
# With bash as the script's shell, the same program gets the signal.
# This script needs micromamba.
#
# Output seen:
#   npm 10.8.2, /bin/dash: the server got no signal
#   npm 10.8.2, /bin/bash: the server got SIGINT
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
micromamba create --quiet --yes --root-prefix "$work/cache" --prefix "$work/node" --channel conda-forge nodejs=20.17.0 >/dev/null
export PATH=$work/node/bin:$PATH
echo '{"scripts": {"start": "node server.js"}}' >package.json
cat >server.js <<'END'
process.on('SIGINT', () => { console.log('the server got SIGINT'); process.exit() })
setTimeout(() => console.log('the server got no signal'), 3000)
console.log('started')
END
cat >run.js <<'END'
const npm = require('child_process').spawn('npm', ['run', '--silent', `--script-shell=${process.argv[2]}`, 'start'])
npm.stdout.on('data', text => `${text}`.startsWith('started') ? npm.kill('SIGINT') : process.stdout.write(text))
END
seen=$(for shell in /bin/dash /bin/bash; do echo "npm $(npm --version), $shell: $(node run.js $shell)"; done)
echo "$seen"
[[ $seen = *'dash: the server got no signal'*'bash: the server got SIGINT' ]]

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { pythonCompileAdvice } from '../../../src/base/services/compile-failure.ts'

test('a package that cannot be compiled is named, with what the node lacks', () => {
  const outputs: [string, RegExp][] = [
    [
      `Collecting netifaces\nCollecting six\n      error: [Errno 2] No such file or directory: 'gcc'\n  ERROR: Failed building wheel for netifaces
× Failed to build installable wheels for some pyproject.toml based projects`,
      /^The package netifaces .* a compiler\. Install g\+\+/,
    ],
    [
      "Processing ./fast-1.0.tar.gz\n  error: command 'x86_64-linux-gnu-gcc' failed: No such file or directory",
      /^The package fast .* a compiler/,
    ],
    [
      'Collecting fast (from -r requirements.txt (line 1))\n a.c:1: fatal error: Python.h: No such file',
      /fast .*python3-dev/,
    ],
    [
      'Collecting psycopg2==2.9\n  Error: pg_config executable not found.',
      /^The package psycopg2 .* needs pg_config\./,
    ],
    [
      '  × Failed to build `python-ldap==3.4`\n common.h:15: fatal error: lber.h: No such file',
      /python-ldap .* needs lber\.h/,
    ],
  ]
  for (const [output, advice] of outputs) assert.match(pythonCompileAdvice(output.split('\n')) ?? '', advice)
  assert.equal(pythonCompileAdvice(['ERROR: No matching distribution found for absent']), undefined)
})

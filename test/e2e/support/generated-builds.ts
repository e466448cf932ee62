import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fc } from '../../support/fast-check.ts'

/** Their order by bytes differs from that of their paths, and from JavaScript's. */
const NAMES = ['a', 'a-b', 'a.b', 'B', 'with space', 'é', 'ｚ', '😀', '$x', '.hidden']
const FILE = fc.record({
  path: fc.array(fc.constantFrom(...NAMES), { minLength: 1, maxLength: 3 }),
  bytes: fc.constantFrom(0, 1, 127, 128, 65_536, 300_000),
  kind: fc.constantFrom('file', 'file', 'program', 'link'),
})
const STEPS = [
  'COPY . all/',
  'COPY --chmod=750 --chown=7:8 files own/',
  'COPY --link --from=first /first linked',
  'COPY --from=0 ["/first", "with space"]',
  'ADD http://files.test:8000/page downloaded',
  'RUN wget -qO fetched http://files.test:8000/page',
  'RUN --mount=type=secret,id=token sha1sum </run/secrets/token >secret',
  'RUN --mount=type=cache,target=/out/cache echo cached >/out/cache/file',
  'RUN --mount=from=first,source=/first,target=/mounted \\\n  # a comment\n  cp /mounted bound',
  'RUN --mount=target=/context ls -A /context >listed',
  'ARG WORD\nRUN echo "$WORD" \'$WORD\' >argument',
  'WORKDIR deeper',
]
const CURRENT_STEPS = [
  'COPY <<EOF written\nFROM other\n# $PATH\nEOF',
  'RUN <<-"END"\n\t#!/bin/sh\n\techo one \\\n\t two >script\n\tEND',
  'RUN --network=none ls /sys/class/net | grep -c eth >interfaces || true',
]

/** Describes every file that the steps have written. */
export const DESCRIBE = `cd /out; find . | sort | while read -r f; do stat -c '%N %a %u:%g' "$f"; [ ! -f "$f" ] || md5sum <"$f"; done`

/** Writes a random context, and a Dockerfile with every kind of step in a random order. */
export function writeGeneratedBuild(folder: string, base: string, isCurrent: boolean): void {
  const all = [...STEPS, ...CURRENT_STEPS].filter(
    (step) => isCurrent || (STEPS.includes(step) && !step.includes('--link')),
  )
  const [steps = []] = fc.sample(fc.shuffledSubarray(all, { minLength: all.length }), 1)
  for (const [index, { path, bytes, kind }] of fc.sample(FILE, 300).entries()) {
    const file = join(folder, 'files', ...path) + index
    mkdirSync(dirname(file), { recursive: true })
    if (kind === 'link') symlinkSync('.', file)
    else writeFileSync(file, Buffer.alloc(bytes, file), { mode: kind === 'program' ? 0o755 : 0o644 })
  }
  const first = [`FROM ${base} AS first`, 'RUN echo first >/first', `FROM ${base}`, 'WORKDIR /out']
  writeFileSync(
    join(folder, 'Dockerfile'),
    [...first, ...steps, 'STOPSIGNAL SIGKILL', 'CMD ["sleep", "600"]'].join('\n'),
  )
  writeFileSync(join(folder, '.dockerignore'), '.dockerignore\nDockerfile\np2p.yaml\n')
}

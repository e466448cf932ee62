import { instructionsOf, wordsOf } from './syntax.ts'

/**
 * Explains each build secret that a Dockerfile expects as an argument. It never gets one that way, because arguments
 * can be read from the image.
 * @returns sentences without final full stops
 */
export function secretArgumentWarnings(dockerfile: string, secrets: readonly string[]): string[] {
  const instructions = instructionsOf(dockerfile)
  const declared = instructions
    .filter(({ keyword }) => keyword === 'ARG')
    .flatMap(({ text }) => wordsOf(text))
    .map((word) => word.replace(/=.*/s, ''))
  const mounted = instructions
    .flatMap(({ flags }) => flags)
    .flatMap(([, value]) => /^(?=.*\btype=secret).*\bid=([^,]+)/.exec(value)?.[1] ?? [])
    .map((id) => id.replaceAll(/\W/g, '_').toUpperCase())

  return secrets
    .filter((name) => declared.includes(name) && !mounted.includes(name.toUpperCase()))
    .map(
      (name) =>
        `"ARG ${name}" does not get the build secret ${name}, because arguments can be read from the image. Use this instead: RUN --mount=type=secret,id=${name},mode=0444 export ${name}="$(cat /run/secrets/${name})"; COMMAND`,
    )
}

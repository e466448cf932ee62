import { posix } from 'node:path'
import { names } from './project.ts'

/** Languages that only a Dockerfile can build, by the file that describes a project. */
const LANGUAGES = Object.entries({
  '.NET': /\.(slnx?|[cf]sproj)$/,
  Elixir: /^mix\.exs$/,
  Rust: /^Cargo\.toml$/,
  Deno: /^deno\.jsonc?$/,
  Scala: /^build\.sbt$/,
  Clojure: /^(project\.clj|deps\.edn)$/,
  Haskell: /\.cabal$/,
  Swift: /^Package\.swift$/,
  Dart: /^pubspec\.yaml$/,
  Crystal: /^shard\.yml$/,
  Gleam: /^gleam\.toml$/,
})
const FOLDERS_MAX = 200
const DOCKERFILES_MAX = 8

export function otherLanguageOf(folder: string): { title: string; file: string } | undefined {
  const files = names(folder, '.')
  return LANGUAGES.flatMap(([title, pattern]) =>
    files.filter((file) => pattern.test(file)).map((file) => ({ title, file })),
  )[0]
}

/** Lists the Dockerfiles that detection does not use, because they have another name or are up to two folders down. */
export function otherDockerfiles(folder: string): string[] {
  const below = (paths: string[]): string[] =>
    paths
      .filter((path) => !/(^|\/)(node_modules|vendor|deps|tests?|examples?)$|\w\.[a-z]+$/.test(path))
      .slice(0, FOLDERS_MAX)
      .flatMap((path) => names(folder, path).map((name) => posix.join(path, name)))
  const top = below(['.'])
  const middle = below(top)
  return [...top, ...middle, ...below(middle)]
    .filter((path) => /[/.]Dockerfile$|(^|\/)Dockerfile[.-](?!dev|test|dockerignore)\w+$/.test(path))
    .slice(0, DOCKERFILES_MAX)
}

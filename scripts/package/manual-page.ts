import type { CommandUnknownOpts as Command, Option } from '@commander-js/extra-typings'

/**
 * Renders the `--help` output of the CLI and all its commands as a manual page, in troff with the man(7) macros.
 * @param program the CLI with all commands loaded
 * @param version shown in the page footer
 */
export function manualPage(program: Command, version: string): string {
  const name = program.name()
  return [
    `.TH ${name.toUpperCase()} 1 "" "P2P Core ${version}" "User Commands"`,
    '.SH NAME',
    `${name} \\- ${text(program.description())}`,
    '.SH SYNOPSIS',
    ...literalBlock(
      program
        .usage()
        .replace(/^(?! )/, `${name} `)
        .replaceAll(/\n +/g, '\n'),
    ),
    '.SH OPTIONS',
    ...optionsOf(program),
    '.SH COMMANDS',
    ...program.commands.flatMap((command) => sectionsOf(command, name)),
    '.SH NOTES',
    ...literalBlock(textAfterHelp(program)),
    '',
  ].join('\n')
}

/** Renders a command and its subcommands. */
function sectionsOf(command: Command, parent: string): string[] {
  const path = `${parent} ${command.name()}`
  const below = command.commands.flatMap((child) => sectionsOf(child, path))
  const after = textAfterHelp(command)
  const own = [
    `.SS "${text(`${path} ${command.usage()}`)}"`,
    text(command.description()),
    ...optionsOf(command),
    ...(after === '' ? [] : ['.PP', ...literalBlock(after)]),
  ]
  return [...own, ...below]
}

function optionsOf(command: Command): string[] {
  const help = command.createHelp()
  return help
    .visibleOptions(command)
    .filter(({ long }) => long !== '--help')
    .flatMap((option: Option) => ['.TP', `.B ${text(help.optionTerm(option))}`, text(help.optionDescription(option))])
}

/** Returns the text passed to `addHelpText('after', …)`, which `helpInformation()` omits. */
function textAfterHelp(command: Command): string {
  let whole = ''
  const output = command.configureOutput()
  command.configureOutput({ ...output, writeOut: (part) => void (whole += part) })
  command.outputHelp()
  command.configureOutput(output)
  return whole.slice(command.helpInformation().length).trim()
}

function literalBlock(lines: string): string[] {
  return ['.nf', ...lines.split('\n').map(text), '.fi']
}

/** Escapes a line for troff, which treats a leading dot or apostrophe as a request and renders hyphens typographically. */
function text(line: string): string {
  const escaped = line.replaceAll('\\', '\\e').replaceAll('-', '\\-').replaceAll('"', '\\(dq')
  return /^[.']/.test(escaped) ? `\\&${escaped}` : escaped
}

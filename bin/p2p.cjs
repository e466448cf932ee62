#!/usr/bin/env node
'use strict'
// ES2015 only, so that an old Node.js can parse this file and report that it is too old.
const fs = require('fs')
const path = require('path')
const url = require('url')

const MAJOR_MIN = 24

if (parseInt(process.versions.node, 10) >= MAJOR_MIN) {
  start()
} else if (broughtNode()) {
  run(broughtNode(), [__filename])
} else {
  console.error(
    'p2p needs Node.js ' +
      MAJOR_MIN +
      ' or later; this is ' +
      process.versions.node +
      '. Install it from https://nodejs.org, or run "npm start" in a clone of the repository, which downloads a suitable version.',
  )
  process.exitCode = 1
}

/** Returns the path of the newer Node.js that a clone installs if the system's is too old, or undefined. */
function broughtNode() {
  const modules = path.join(__dirname, '..', 'node_modules')
  const names = fs.existsSync(modules) ? fs.readdirSync(modules) : []
  const name = names.filter((entry) => /^node-(bin-)?(linux|darwin|win)-/.test(entry))[0]
  if (!name) return undefined
  const binary = path.join(modules, name, 'bin', process.platform === 'win32' ? 'node.exe' : 'node')
  return fs.existsSync(binary) ? binary : undefined
}

function start() {
  const bundle = commandBundle(process.argv[2])
  if (bundle) require('../dist/chunks/code-cache.cjs').runCached(bundle, require('module').createRequire(bundle))
  else startFullProgram()
}

/** Returns the path of the small bundle that holds only this command, or undefined if the command has none (scripts/build.ts). */
function commandBundle(name) {
  if (!/^[a-z]+$/.test(name) || process.env.P2P_PROGRAM) return undefined
  // This subcommand needs SSH and much of setup, which would slow down the others.
  if (name === 'nodes' && process.argv.includes('reboot')) return undefined
  const bundle = path.join(__dirname, '..', 'dist', 'chunks', 'command-' + name + '.cjs')
  return fs.existsSync(bundle) ? bundle : undefined
}

function startFullProgram() {
  // Most objects allocated during startup stay alive, so V8 would grow its young generation and never shrink it.
  // The node re-enables growth after startup (src/node/run-node.ts).
  require('v8').setFlagsFromString('--semi-space-growth-factor=1')
  // The lz4-napi allocator would otherwise reserve 2 MB up front, twenty times what gossip needs.
  process.env.MIMALLOC_ALLOW_LARGE_OS_PAGES = '0'
  const upgraded = process.env.P2P_PROGRAM
  // Child processes must not inherit this variable.
  delete process.env.P2P_PROGRAM
  const leave = upgraded ? watchOver(upgraded) : undefined
  if (process.env.P2P_LAUNCHD_LOG) process.on('exit', preventRestart)
  const built = path.join(upgraded || path.join(__dirname, '..'), 'dist', 'p2p.js')
  const source = path.join(__dirname, 'p2p.ts')
  if (fs.existsSync(built)) {
    import(url.pathToFileURL(built).href).catch(function (error) {
      // Exit even if the upgraded release left something running.
      if (upgraded) leave(error)
      console.error(error)
      process.exitCode = 1
    })
  } else if (!upgraded && fs.existsSync(source)) {
    // In an unbuilt clone, run the sources directly. This needs a child process in order to pass --conditions.
    run(process.execPath, ['--conditions=source', source])
  } else {
    console.error('The p2p installation is incomplete: ' + built + ' is missing. Reinstall the package.')
    process.exitCode = 1
  }
}

/** launchd restarts a job after every exit code but 0. A restart is pointless after a configuration error (2) or corrupt data (78). */
function preventRestart(code) {
  if (code !== 2 && code !== 78) return
  console.error(
    'p2p: not restarting after exit code ' + code + '. Fix the error above, then run "sudo p2p service install" again.',
  )
  process.exitCode = 0
}

/**
 * Rolls back an upgrade if the new release exits before it is confirmed, or is not confirmed in time. The process restarts with the installed
 * release, which then selects the previous one (src/upgrades/agent/selected-release.ts).
 * @returns a function that exits the process with an error
 */
function watchOver(program) {
  const CONFIRM_MS_MAX = 120000
  const INTERRUPTED = 130
  let lastError
  process.on('uncaughtExceptionMonitor', function (error) {
    lastError = error
  })
  process.on('exit', function (code) {
    if (code === 0 || code === INTERRUPTED || !isOnTrial(program)) return
    // Node.js would print the error only after the restart.
    if (lastError) console.error(lastError)
    restartInstalled('it exited with code ' + code + (lastError ? ': ' + lastError.message : '; see its log'))
  })
  setTimeout(function () {
    if (isOnTrial(program)) restartInstalled('it did not become healthy within ' + CONFIRM_MS_MAX / 1000 + ' s')
  }, CONFIRM_MS_MAX).unref()
  return function (error) {
    lastError = error
    process.exit(1)
  }
}

/** Whether program.json lists this release as current but not yet confirmed. */
function isOnTrial(program) {
  try {
    const pointer = JSON.parse(fs.readFileSync(path.join(program, '..', '..', 'program.json'), 'utf8'))
    return pointer.current.digest === path.basename(program) && !pointer.isConfirmed
  } catch (error) {
    console.error('p2p: cannot determine whether this release is confirmed: ' + error.message)
    return false
  }
}

/** Re-executes the installed release in this process. On Windows, the supervisor does that (src/platform/os/replace-process.ts). */
function restartInstalled(failure) {
  const added = { P2P_PROGRAM_FAILURE: failure.slice(0, 300) }
  if (process.platform === 'win32') {
    fs.writeFileSync(process.env.P2P_RESTART_FILE, JSON.stringify(added))
    process.exit(0)
  }
  const environment = Object.assign({}, process.env, added)
  if (process.connected) {
    environment.NODE_CHANNEL_FD = String(process.channel.fd)
    environment.NODE_CHANNEL_SERIALIZATION_MODE = 'json'
  }
  process.execve(process.execPath, [process.execPath].concat(process.execArgv, process.argv.slice(1)), environment)
}

/** Runs the command in a child process with the same streams, signals and IPC channel, and exits with its exit code. */
function run(node, nodeArgs) {
  const args = nodeArgs.concat(process.argv.slice(2))
  const stdio = ['inherit', 'inherit', 'inherit']
  if (process.send) stdio.push('ipc')
  const child = require('child_process').spawn(node, args, { stdio: stdio })
  // The terminal also sends Ctrl-C to the child, which treats two simultaneous signals as one.
  const signals = process.platform === 'win32' ? ['SIGINT', 'SIGBREAK', 'SIGHUP'] : ['SIGINT', 'SIGTERM', 'SIGHUP']
  signals.forEach(function (name) {
    process.on(name, function () {
      child.kill(name)
    })
  })
  if (process.send) {
    child.on('message', function (message) {
      if (process.connected) process.send(message)
    })
    process.on('disconnect', function () {
      if (child.connected) child.disconnect()
    })
  }
  child.on('error', function (error) {
    console.error('Failed to start p2p: ' + error.message)
    process.exitCode = 1
  })
  child.on('exit', function (code, signal) {
    if (process.connected) process.disconnect()
    if (!signal) {
      process.exitCode = code
      return
    }
    // Terminate with the same signal as the child, so that the parent process sees it.
    process.removeAllListeners(signal)
    process.kill(process.pid, signal)
  })
}

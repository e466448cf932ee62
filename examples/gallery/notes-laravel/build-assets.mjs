import { readFileSync, writeFileSync } from 'node:fs'

writeFileSync('public/notes.css', readFileSync('resources/css/notes.css', 'utf8').replaceAll(/\s+/g, ' '))

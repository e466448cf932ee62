/* Takes apps of real frameworks from the cluster's unedited proposal through a sign-up, an upload, a push and a restart. */
import { takeJourney } from '../support/gallery/journey.ts'
import { scenario } from '../support/define-scenario.ts'

scenario('flask-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'flask', 'program'))
scenario('flask-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'flask', 'container'))
scenario('spring-boot-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'spring-boot', 'program'))
scenario('spring-boot-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'spring-boot', 'container'))
scenario('quarkus-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'quarkus', 'program'))
scenario('quarkus-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'quarkus', 'container'))
scenario('templ-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'templ', 'program'))
scenario('templ-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'templ', 'container'))
scenario('fastapi-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'fastapi', 'program'))
scenario('fastapi-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'fastapi', 'container'))
scenario('pocketbase-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'pocketbase', 'program'))
scenario('pocketbase-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'pocketbase', 'container'))
scenario('wagtail-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'wagtail', 'program'))
scenario('wagtail-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'wagtail', 'container'))
scenario('streamlit-program', 'keeps its data', (cleanup) => takeJourney(cleanup, 'streamlit', 'program'))
scenario('streamlit-container', 'keeps its data', (cleanup) => takeJourney(cleanup, 'streamlit', 'container'))

// Package pages renders the web UI: HTML templates, a style sheet, and a few small scripts.
//
// It gets its data from package admin, which also carries out all actions and checks rights. Every
// page works without the scripts, one of which asks for the page again every two seconds. A Pages
// keeps no state but the outcomes of the latest forms.
//
// A page is a row in Pages.routes, a function that fills in a visit, and a file in templates.
//
// # Files
//
// All pages use these:
//
//	pages       the routes, the visit, rendering, and the functions for templates
//	navigation  the tabs
//	forms       making a form act only once; notices words its outcome
//	list        the filter, order and page of a table
//	rows        rows, tags and tiles
//	history     graphs and sparklines
//	zone        times in the reader's zone
//	visible     escaping invisible characters
//
// These hold the pages themselves:
//
//	overview   the start page, with the alerts
//	topics     topics, channels, the lookup and the counter; jobs and keys add parts to them
//	nodes      nodes and their drains
//	clients    consumers
//	audit      events
//	message*   listing and searching messages, their attempts and errors, and the links that act on them
//	letters*   dead letters by error, and the actions on all that pass a filter
//	actions    confirming and performing an action; job_actions, policy_form and replay add forms
//
// The files disk, mesh, policies, risk, search and users each have the page of that name.
//
// The folder templates/shared has the templates that any page can call:
//
//	layout       the frame around a page's "content"
//	parts        links, tags, notices, tiles, graphs and hidden fields
//	tables       the tables of topics, channels, clients, nodes and settings, with filter and pager
//	cells        the cells of those and other tables
//	nodes        the state of a drain, and where a node's messages are
//	letter_parts the error of a dead letter, and what a count or a search has missed
//	policy_form  the fields of a policy
//
// This package is a part of the program and may change.
package pages

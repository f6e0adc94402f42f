/** The HTML of the page. Its scripts fill it with the state of the cluster. */

// A ring of three members, drawn with the colours of the page.
const ICON =
  "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'%3E%3Ccircle cx='8' cy='8' r='5' fill='none' stroke='%238195b5' stroke-width='1.5'/%3E%3Ccircle cx='8' cy='3' r='3' fill='%232463c9'/%3E%3Ccircle cx='3.7' cy='10.5' r='2.2' fill='%238195b5'/%3E%3Ccircle cx='12.3' cy='10.5' r='2.2' fill='%238195b5'/%3E%3C/svg%3E";

export const HTML: string = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>quorate</title>
<link rel="icon" href="${ICON}">
<link rel="stylesheet" href="style.css">
<script type="module" src="page/main.js"></script>
</head>
<body>
<header>
<h1>quorate</h1>
<p id="state-machine"></p>
<p id="connection">Connecting</p>
</header>
<main>
<div id="summary" role="status"><span class="sign"></span><p><strong></strong> <span id="summary-text"></span></p></div>
<p id="message" role="alert" hidden></p>
<section aria-labelledby="members-title">
<div class="bar">
<h2 id="members-title">Members</h2>
<select id="period" aria-label="Period of the timeline"><option value="1">last minute</option><option value="5">last 5 minutes</option></select>
</div>
<div id="members">
<ul role="list"></ul>
<p id="legend" aria-hidden="true"><span><i class="leader"></i>leads</span><span><i></i>follows</span><span><i class="candidate"></i>election</span><span><i class="silent"></i>no answer</span></p>
<div id="axis" aria-hidden="true"><span>now</span></div>
</div>
</section>
<div id="load">
<section id="counter" aria-labelledby="counter-title" hidden>
<h2 id="counter-title">Counter</h2>
<p><strong></strong></p>
<p class="verdict"><span class="sign"></span><span id="verdict"></span></p>
<p class="hint"></p>
</section>
</div>
<div id="details">
<section id="keys" aria-labelledby="keys-title" hidden>
<div class="bar">
<h2 id="keys-title">Keys</h2>
<input id="prefix" type="search" placeholder="Prefix" aria-label="Show keys with this prefix" autocomplete="off" spellcheck="false">
<button id="new-key" hidden>New key</button>
</div>
<ul role="list"></ul>
<p class="empty"></p>
<button id="more-keys" hidden>More keys</button>
</section>
<section id="locks" aria-labelledby="locks-title" hidden>
<h2 id="locks-title">Locks</h2>
<ul role="list"></ul>
<p class="empty"></p>
</section>
<section id="queues" aria-labelledby="queues-title" hidden>
<h2 id="queues-title">Queues</h2>
<ul role="list"></ul>
<p class="empty"></p>
</section>
<section id="notes" aria-labelledby="notes-title">
<h2 id="notes-title">Events</h2>
<ol role="list"></ol>
<p class="empty">Nothing has happened since the dashboard was started.</p>
</section>
</div>
</main>
<dialog id="editor" aria-labelledby="editor-title">
<form method="dialog">
<h2 id="editor-title"></h2>
<label id="editor-key">Key <input required maxlength="1024" autocomplete="off" spellcheck="false"></label>
<label id="editor-type">Type <select><option value="text">text</option><option value="number">number</option></select></label>
<label id="editor-value">Value <textarea rows="8" spellcheck="false"></textarea></label>
<p class="hint"></p>
<p class="problem" role="alert"></p>
<div class="bar">
<button id="delete-key" type="button">Delete</button>
<span></span>
<button id="close-editor" type="button">Close</button>
<button id="save-key" class="main" type="submit">Save</button>
</div>
</form>
</dialog>
</body>
</html>
`;

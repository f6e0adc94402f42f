import "./lib/server/db";

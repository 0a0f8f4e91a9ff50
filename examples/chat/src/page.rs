//! Serves the page. Its files are compiled into the program.

use actix_web::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY};
use actix_web::{HttpResponse, get, web};

/// The page runs only its own scripts, even if a bug should turn a user's text into HTML.
const POLICY: &str = "default-src 'self'; img-src data:; base-uri 'none'; frame-ancestors 'none'";

#[get("/{name:.*}")]
pub(crate) async fn file(name: web::Path<String>) -> HttpResponse {
    let (kind, content) = match name.as_str() {
        "" => ("html", include_str!("page/index.html")),
        "chat.css" => ("css", include_str!("page/chat.css")),
        "chat.js" => ("javascript", include_str!("page/chat.js")),
        "view.js" => ("javascript", include_str!("page/view.js")),
        _ => return HttpResponse::NotFound().finish(),
    };
    HttpResponse::Ok()
        .content_type(format!("text/{kind}; charset=utf-8"))
        .insert_header((CONTENT_SECURITY_POLICY, POLICY))
        .insert_header((CACHE_CONTROL, "no-cache"))
        .body(content)
}

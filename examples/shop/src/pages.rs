//! Serves the pages. Their files are compiled into the program.

use actix_web::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY};
use actix_web::{HttpResponse, get, web};

/// The pages run only their own scripts, even if a bug should turn a user's text into HTML.
const POLICY: &str = "default-src 'self'; img-src data:; base-uri 'none'; frame-ancestors 'none'";

#[get("/{name:.*}")]
pub async fn file(name: web::Path<String>) -> HttpResponse {
    let (kind, content) = match name.as_str() {
        "" => ("html", include_str!("pages/index.html")),
        "admin" => ("html", include_str!("pages/admin.html")),
        "shop.css" => ("css", include_str!("pages/shop.css")),
        "admin.js" => ("javascript", include_str!("pages/admin.js")),
        "common.js" => ("javascript", include_str!("pages/common.js")),
        "hall.js" => ("javascript", include_str!("pages/hall.js")),
        "shop.js" => ("javascript", include_str!("pages/shop.js")),
        _ => return HttpResponse::NotFound().finish(),
    };
    HttpResponse::Ok()
        .content_type(format!("text/{kind}; charset=utf-8"))
        .insert_header((CONTENT_SECURITY_POLICY, POLICY))
        .insert_header((CACHE_CONTROL, "no-cache"))
        .body(content)
}

//! QR codes for links and invitations.

use axum::Json;
use qrcode::{Color, EcLevel, QrCode};

/// Returns the rows of the code, with `true` for dark squares. A text that is too long has none.
pub(crate) async fn render(Json(text): Json<String>) -> Json<Vec<Vec<bool>>> {
    let Ok(code) = QrCode::with_error_correction_level(text, EcLevel::L) else { return Json(Vec::new()) };
    let squares: Vec<_> = code.to_colors().into_iter().map(|color| color == Color::Dark).collect();
    Json(squares.chunks(code.width()).map(<[bool]>::to_vec).collect())
}
